import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.attribute.TopicMessageType;
import org.apache.rocketmq.common.constant.PermName;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** Administers a cluster over the classic protocol, as its operator. */
final class RemotingAdmin {
  static final int REPLICAS = 3;
  static final String BROKER = "broker-a";
  private static final int TOPICS_PER_REQUEST = 250;
  private static final Map<String, RemotingAdmin> BY_ADDRESS = new HashMap<>();

  final DefaultMQAdminExt client = new DefaultMQAdminExt(Users.operator(), Wait.TIMEOUT_MS);
  private String firstLeader;

  private RemotingAdmin(String address) throws Exception {
    client.setNamesrvAddr(address);
    client.start();
  }

  static RemotingAdmin of(Round round) throws Exception {
    return at(round.command.text("name_server"));
  }

  /** The client gets its routes from this address, and stays open between rounds. */
  static RemotingAdmin at(String address) throws Exception {
    if (!BY_ADDRESS.containsKey(address)) {
      BY_ADDRESS.put(address, new RemotingAdmin(address));
    }
    return BY_ADDRESS.get(address);
  }

  String leader() throws Exception {
    return brokers().get(0L);
  }

  private Map<Long, String> brokers() throws Exception {
    return client.examineBrokerClusterInfo().getBrokerAddrTable().get(BROKER).getBrokerAddrs();
  }

  /** Fails until all replicas are up, under their first leader. */
  void checkHealth() throws Exception {
    var brokers = brokers();
    if (brokers.size() < REPLICAS || !brokers.containsKey(0L)) {
      throw new IllegalStateException("only these brokers are up: " + brokers);
    }

    if (firstLeader == null) {
      firstLeader = brokers.get(0L);
    }
    if (!firstLeader.equals(brokers.get(0L))) {
      throw new IllegalStateException("leadership moved from " + firstLeader + " to " + brokers.get(0L));
    }
  }

  /** Lets the user of the loads use all topics named `topic-*` and all consumer groups named `group-*`. */
  void permitLoads() throws Exception {
    String broker = leader();
    if (client.listUser(broker, null).stream().noneMatch(user -> user.getUsername().equals(Users.LOAD_USER))) {
      client.createUser(broker, Users.LOAD_USER, Users.LOAD_SECRET, "Normal");
    }

    var resources = List.of("Topic:topic-*", "Topic:TBW102", "Topic:DefaultCluster_REPLY_TOPIC", "Group:group-*");
    var actions = List.of("Pub", "Sub", "Get");
    client.createAcl(broker, "User:" + Users.LOAD_USER, resources, actions, List.of(), "Allow");
  }

  static TopicConfig topicConfig(String topic, int queues) {
    return new TopicConfig(topic, queues, queues, PermName.PERM_READ | PermName.PERM_WRITE);
  }

  /** Creates the topics unless the last one exists. */
  void ensureTopics(List<String> topics, int queues) throws Exception {
    if (exists(topics.getLast())) {
      return;
    }

    for (int first = 0; first < topics.size(); first += TOPICS_PER_REQUEST) {
      var part = topics.subList(first, Math.min(first + TOPICS_PER_REQUEST, topics.size()));
      var configs = part.stream().map(topic -> topicConfig(topic, queues)).toList();
      client.createAndUpdateTopicConfigList(leader(), configs);
    }
    awaitRoute(topics.getLast());
  }

  /** RocketMQ's proxy needs the type. */
  void ensureTopic(String topic, int queues, TopicMessageType type) throws Exception {
    if (exists(topic)) {
      return;
    }

    var config = topicConfig(topic, queues);
    config.setAttributes(Map.of("+message.type", type.getValue()));
    client.createAndUpdateTopicConfig(leader(), config);
    awaitRoute(topic);
  }

  /** A client or a proxy would cache the absence of a route. */
  private void awaitRoute(String topic) throws Exception {
    Wait.until("the route of " + topic, Wait.REQUEST_POLL_MS, () -> exists(topic));
  }

  private boolean exists(String topic) throws Exception {
    try {
      return !client.examineTopicRouteInfo(topic).getQueueDatas().isEmpty();
    } catch (MQClientException _) {
      return false;
    }
  }

  String createGroup(String group, boolean isFifo) throws Exception {
    var config = new SubscriptionGroupConfig();
    config.setGroupName(group);
    config.setConsumeMessageOrderly(isFifo);
    client.createAndUpdateSubscriptionGroupConfig(leader(), config);
    return group;
  }

  static List<MessageQueue> queues(String topic, int count) {
    return IntStream.range(0, count).mapToObj(id -> new MessageQueue(topic, BROKER, id)).toList();
  }

  /** Returns the end offset of each queue. */
  Map<MessageQueue, Long> ends(String topic) throws Exception {
    var ends = new HashMap<MessageQueue, Long>();
    var table = client.examineTopicStats(leader(), topic).getOffsetTable();
    table.forEach((queue, offsets) -> ends.put(queue, offsets.getMaxOffset()));
    return ends;
  }

  long stored(String topic) throws Exception {
    return ends(topic).values().stream().mapToLong(Long::longValue).sum();
  }

  /** RocketMQ fills its queues after it acknowledges. */
  void awaitStored(String topic, long count) throws Exception {
    Wait.forCount("messages in " + topic, Wait.REQUEST_POLL_MS, count, () -> stored(topic));
  }
}
