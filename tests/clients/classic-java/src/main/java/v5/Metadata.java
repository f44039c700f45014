import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.TopicFilterType;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.header.PullMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;
import org.apache.rocketmq.remoting.protocol.subscription.ExponentialRetryPolicy;
import org.apache.rocketmq.remoting.protocol.subscription.GroupRetryPolicyType;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** The settings of topics and consumer groups. */
final class Metadata {
  private static final long TIMEOUT_MS = 20_000;

  private Metadata() {}

  static void topicSettings(Stage stage) throws Exception {
    var admin = stage.admin();
    String broker = stage.master();
    var config = new TopicConfig(stage.name, 3, 2, 6, 3);
    config.setOrder(true);
    config.setTopicFilterType(TopicFilterType.MULTI_TAG);
    config.setAttributes(new HashMap<>(Map.of("+message.type", "FIFO", "+reserve.time", "48")));
    admin.createAndUpdateTopicConfig(broker, config);
    admin.createOrUpdateOrderConf(stage.name, "broker-a:2", true);
    Stage.until("a route", () -> admin.examineTopicRouteInfo(stage.name) != null, true);
    stage.observe("route", () -> admin.examineTopicRouteInfo(stage.name).getQueueDatas());
    stage.observe("order-in-route", () -> admin.examineTopicRouteInfo(stage.name).getOrderTopicConf());
    stage.observe("order", () -> admin.getKVConfig("ORDER_TOPIC_CONFIG", stage.name));
    stage.observe("stored", () -> {
      TopicConfig stored = admin.examineTopicConfig(broker, stage.name);
      return List.of(stored.isOrder(), stored.getTopicFilterType(), new TreeMap<>(stored.getAttributes()));
    });
    stage.observe("other-namespace", () -> {
      admin.createAndUpdateKvConfig("mine", "key", "value");
      return "ok";
    });
    int number = 0;
    for (String attribute :
        List.of("cleanup.policy=DELETE", "cleanup.policy=COMPACTION", "queue.type=BatchCQ", "colour=red")) {
      var other = new TopicConfig(stage.name + number++, 1, 1, 6);
      other.setAttributes(new HashMap<>(Map.of("+" + attribute.split("=")[0], attribute.split("=")[1])));
      stage.observe(attribute, () -> {
        admin.createAndUpdateTopicConfig(broker, other);
        return "ok";
      });
    }
    stage.observe("probe", () -> stage.producer().send(new Message("broker-a", new byte[1])).getMessageQueue());
  }

  static void groupSettings(Stage stage) throws Exception {
    var admin = stage.admin();
    String broker = stage.master();
    MessageQueue queue = stage.topic(1).get(0);
    var config = new SubscriptionGroupConfig();
    config.setGroupName(stage.name);
    config.setConsumeBroadcastEnable(false);
    config.setConsumeFromMinEnable(false);
    config.setNotifyConsumerIdsChangedEnable(false);
    config.setRetryMaxTimes(3);
    config.setWhichBrokerWhenConsumeSlowly(2);
    config.setConsumeTimeoutMinute(7);
    config.setGroupSysFlag(1);
    config.getGroupRetryPolicy().setType(GroupRetryPolicyType.EXPONENTIAL);
    config.getGroupRetryPolicy().setExponentialRetryPolicy(new ExponentialRetryPolicy(1000, 9000, 3));
    config.setAttributes(new HashMap<>(Map.of("+lite.sub.client.max.event.cnt", "50")));
    admin.createAndUpdateSubscriptionGroupConfig(broker, config);
    stage.observe("stored", () -> admin.examineSubscriptionGroupConfig(broker, stage.name));

    DefaultMQPushConsumer consumer = stage.consumer(stage.name);
    consumer.setMessageModel(MessageModel.BROADCASTING);
    Stage.collect(consumer);
    Stage.until("a member", () -> admin.examineConsumerConnectionInfo(stage.name).getConnectionSet().size(), 1);
    stage.observe("broadcast", () -> pull(consumer, broker, queue));
    consumer.shutdown();

    DefaultMQProducer producer = stage.producer();
    producer.send(List.of(stage.message("a"), stage.message("b")), queue);
    admin.updateConsumeOffset(broker, stage.name, queue, 1);
    admin.deleteSubscriptionGroup(broker, stage.name, false);
    var received = Stage.collect(stage.consumer(stage.name));
    Stage.until("after the kept offset", () -> Stage.bodies(received), List.of("b"));
    Stage.until("default settings", () -> admin.examineSubscriptionGroupConfig(broker, stage.name).getRetryMaxTimes(), 16);
  }

  /** A push consumer's pull, whose errors it does not show. */
  @SuppressWarnings("deprecation")
  private static Object pull(DefaultMQPushConsumer consumer, String broker, MessageQueue queue) throws Exception {
    MQClientInstance client = consumer.getDefaultMQPushConsumerImpl().getmQClientFactory();
    var header = new PullMessageRequestHeader();
    header.setConsumerGroup(consumer.getConsumerGroup());
    header.setTopic(queue.getTopic());
    header.setQueueId(0);
    header.setQueueOffset(0L);
    header.setMaxMsgNums(1);
    header.setSysFlag(0);
    header.setCommitOffset(0L);
    header.setSuspendTimeoutMillis(0L);
    header.setSubVersion(0L);
    var mode = org.apache.rocketmq.client.impl.CommunicationMode.SYNC;
    return client.getMQClientAPIImpl().pullMessage(broker, header, TIMEOUT_MS, mode, null).getPullStatus();
  }

  static void staticTopic(Stage stage) throws Exception {
    Tools.mqadmin(stage, "updateStaticTopic -c DefaultCluster -qn 2 -t " + stage.name, "new mapping");
    var admin = stage.admin();
    Stage.until("a route", () -> admin.examineTopicRouteInfo(stage.name).getTopicQueueMappingByBroker().size(), 1);
    DefaultMQProducer producer = stage.producer();
    List<MessageQueue> queues = new ArrayList<>(producer.fetchPublishMessageQueues(stage.name));
    stage.observe("queues", () -> queues);
    stage.observe("sent", () -> producer.send(stage.message("a"), queues.get(1)).getMessageQueue());
    var received = Stage.collect(stage.consumer(stage.name));
    Stage.until("bodies", () -> Stage.bodies(received), List.of("a"));
    stage.observe("received", () -> received.get(0).getBrokerName() + " " + received.get(0).getQueueId());
    stage.observe("max", () -> admin.examineTopicStats(stage.name).getOffsetTable().get(queues.get(1)).getMaxOffset());
  }
}
