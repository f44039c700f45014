import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.constant.PermName;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** Finds the leader of a classic cluster, and creates topics on it. */
final class RemotingAdmin {
  private static final int TIMEOUT_MS = 20_000;
  /** By NameServer. Outlives a disconnect. */
  private static final Map<String, String> FIRST_LEADERS = new HashMap<>();

  private final DefaultMQAdminExt admin = new DefaultMQAdminExt(Users.operator(), TIMEOUT_MS);

  RemotingAdmin(String nameServer) throws Exception {
    admin.setNamesrvAddr(nameServer);
    admin.start();
  }

  /** Fails until all replicas are up, under their first leader. */
  String leader() throws Exception {
    var brokers = admin.examineBrokerClusterInfo().getBrokerAddrTable().get("broker-a").getBrokerAddrs();
    if (brokers.size() < Loop.REPLICAS || !brokers.containsKey(0L)) {
      throw new IllegalStateException("only these brokers are up: " + brokers);
    }
    String first = FIRST_LEADERS.computeIfAbsent(admin.getNamesrvAddr(), address -> brokers.get(0L));
    if (!first.equals(brokers.get(0L))) {
      throw new IllegalStateException("leadership moved from " + first + " to " + brokers.get(0L));
    }
    return first;
  }

  void close() {
    admin.shutdown();
  }

  void createTopic(String topic, int queues) throws Exception {
    int permission = PermName.PERM_READ | PermName.PERM_WRITE;
    admin.createAndUpdateTopicConfig(leader(), new TopicConfig(topic, queues, queues, permission));
    if (Users.ENABLED) {
      permitLoads(leader());
    }
  }

  private void permitLoads(String broker) throws Exception {
    if (admin.listUser(broker, null).stream().noneMatch(user -> user.getUsername().equals(Users.LOAD_USER))) {
      admin.createUser(broker, Users.LOAD_USER, Users.LOAD_SECRET, "Normal");
    }
    var resources = List.of("Topic:topic-*", "Topic:TBW102", "Group:group-*");
    admin.createAcl(broker, "User:" + Users.LOAD_USER, resources, List.of("Pub", "Sub"), List.of(), "Allow");
  }
}
