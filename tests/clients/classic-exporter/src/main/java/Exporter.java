import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.protocol.route.BrokerData;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/**
 * Makes traffic, then the calls of each collector of Apache's rocketmq-exporter, which is not
 * published as an artifact: {@code Exporter NAMESRV}. Needs the topic {@code orders}, with one queue
 * on each of two broker groups.
 */
@SuppressWarnings("deprecation") // The exporter uses DefaultMQPullConsumer.
public final class Exporter {
  private static final String TOPIC = "orders";
  private static final String GROUP = "billing";
  private static final String RETRIES = "%RETRY%" + GROUP;
  private static final String LETTERS = "%DLQ%" + GROUP;
  /** Sent to each broker group. The consumer fails on the first. */
  private static final long MESSAGES = 5;
  private static final int BODY_BYTES = 100;
  private static final int CALL_TIMEOUT_MS = 20_000;
  private static final long WAIT_MS = 60_000;

  /** The exporter drops the whole runtime table if one of these is not an integer. */
  private static final String INTEGERS =
      """
      bootTimestamp brokerVersion commitLogMaxOffset commitLogMinOffset dispatchBehindBytes
      dispatchMaxBuffer earliestMessageTimeStamp getMessageEntireTimeMax msgGetTotalTodayMorning
      msgGetTotalTodayNow msgGetTotalYesterdayMorning msgPutTotalTodayMorning msgPutTotalTodayNow
      msgPutTotalYesterdayMorning pageCacheLockTimeMills pullThreadPoolQueueCapacity
      pullThreadPoolQueueHeadWaitTimeMills pullThreadPoolQueueSize putMessageEntireTimeMax
      putMessageSizeTotal putMessageTimesTotal queryThreadPoolQueueCapacity
      queryThreadPoolQueueHeadWaitTimeMills queryThreadPoolQueueSize remainTransientStoreBufferNumbs
      sendThreadPoolQueueCapacity sendThreadPoolQueueHeadWaitTimeMills sendThreadPoolQueueSize
      startAcceptSendRequestTimeStamp""";
  /** One number, or several with spaces between them. */
  private static final String DECIMALS =
      """
      commitLogDiskRatio consumeQueueDiskRatio getFoundTps getMissTps getTotalTps getTransferedTps
      getTransferredTps putLatency99 putLatency999 putMessageAverageSize putTps""";
  private static final String SIZE = "[0-9.]+ (B|[KMGTPE]iB)";

  private final DefaultMQAdminExt admin = new DefaultMQAdminExt(CALL_TIMEOUT_MS);
  private final DefaultMQPullConsumer reader = new DefaultMQPullConsumer("TOOLS_CONSUMER");
  private final long start = System.currentTimeMillis();

  private Exporter() {}

  public static void main(String[] args) {
    System.setProperty("rocketmq.namesrv.addr", args[0]);
    try {
      new Exporter().run();
      System.out.println("ok exporter");
    } catch (Exception | AssertionError failure) {
      failure.printStackTrace(System.out);
    }
    System.out.flush();
    Runtime.getRuntime().halt(0);
  }

  private void run() throws Exception {
    admin.start();
    reader.start();
    reader.getDefaultMQPullConsumerImpl().getPullAPIWrapper().setConnectBrokerByUser(true);
    makeTraffic();
    topicOffsets();
    consumerOffsets();
    var brokers = admin.examineBrokerClusterInfo().getBrokerAddrTable().values();
    check("broker groups", brokers.size(), 2);
    for (BrokerData broker : brokers) {
      String master = broker.getBrokerAddrs().get(0L);
      until("producers", () -> admin.getAllProducerInfo(master).getData().get("shop").size(), 1);
      stats(master, broker.getCluster());
      for (String address : broker.getBrokerAddrs().values()) {
        runtime(admin.fetchBrokerRuntimeStats(address).getTable(), address.equals(master) ? MESSAGES : 0);
      }
    }
  }

  private void makeTraffic() throws Exception {
    var producer = new DefaultMQProducer("shop");
    producer.setSendMsgTimeout(CALL_TIMEOUT_MS);
    producer.start();
    for (var queue : producer.fetchPublishMessageQueues(TOPIC)) {
      for (int nth = 0; nth < MESSAGES; nth++) {
        producer.send(new Message(TOPIC, "x".repeat(BODY_BYTES).getBytes(StandardCharsets.UTF_8)), queue);
      }
    }
    var consumer = new DefaultMQPushConsumer(GROUP);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.setMaxReconsumeTimes(0);
    consumer.subscribe(TOPIC, "*");
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) ->
                messages.get(0).getQueueOffset() == 0
                    ? ConsumeConcurrentlyStatus.RECONSUME_LATER
                    : ConsumeConcurrentlyStatus.CONSUME_SUCCESS);
    consumer.start();
    until("lag", () -> admin.examineConsumeStats(GROUP, TOPIC).computeTotalDiff(), 0L);
    // A group that has never failed: no broker group stores its retry topic.
    var idle = new DefaultMQPushConsumer("idle");
    idle.subscribe("absent", "*");
    idle.registerMessageListener(
        (MessageListenerConcurrently) (messages, context) -> ConsumeConcurrentlyStatus.CONSUME_SUCCESS);
    idle.start();
  }

  private void topicOffsets() throws Exception {
    var topics = admin.fetchAllTopicList().getTopicList();
    check("topics " + topics, topics.containsAll(Set.of(TOPIC, RETRIES, LETTERS)), true);
    for (var topic : Map.of(TOPIC, MESSAGES, RETRIES, 0L, "%RETRY%idle", 0L, LETTERS, 1L).entrySet()) {
      Callable<Object> ends =
          () -> {
            List<Long> found = new ArrayList<>();
            for (var queue : admin.examineTopicStats(topic.getKey()).getOffsetTable().values()) {
              check("has a last update", queue.getLastUpdateTimestamp() >= start, topic.getValue() > 0);
              found.add(queue.getMaxOffset());
            }
            return found;
          };
      until(topic.getKey(), ends, List.of(topic.getValue(), topic.getValue()));
    }
  }

  private void consumerOffsets() throws Exception {
    for (var pair : Map.of(TOPIC, GROUP, RETRIES, GROUP, "%RETRY%idle", "idle").entrySet()) {
      String topic = pair.getKey();
      String group = pair.getValue();
      until("groups of " + topic, () -> admin.queryTopicConsumeByWho(topic).getGroupList(), Set.of(group));
      var members = admin.examineConsumerConnectionInfo(group).getConnectionSet();
      check("members", members.size(), 1);
      var info = admin.getConsumerRunningInfo(group, members.iterator().next().getClientId(), false);
      check("has client metrics of " + topic, info.getStatusTable().containsKey(topic), true);
      var progress = admin.examineConsumeStats(group, topic);
      check("queues of " + topic, progress.getOffsetTable().size(), 2);
      check("consumes " + topic, progress.getConsumeTps() > 0, topic.equals(TOPIC));
      for (var queue : progress.getOffsetTable().entrySet()) {
        var next = reader.pull(queue.getKey(), "*", queue.getValue().getConsumerOffset(), 1);
        check("next message", next.getPullStatus(), PullStatus.NO_NEW_MSG);
      }
    }
  }

  private void stats(String master, String cluster) throws Exception {
    String pair = TOPIC + "@" + GROUP;
    check("sent", sum(master, "TOPIC_PUT_NUMS", TOPIC), MESSAGES);
    check("sent in all", sum(master, "BROKER_PUT_NUMS", cluster), MESSAGES);
    check("sent bytes", sum(master, "TOPIC_PUT_SIZE", TOPIC) > MESSAGES * BODY_BYTES, true);
    check("delivered", sum(master, "GROUP_GET_NUMS", pair), MESSAGES);
    check("delivered in all", sum(master, "BROKER_GET_NUMS", cluster), MESSAGES);
    check("delivered bytes", sum(master, "GROUP_GET_SIZE", pair), MESSAGES * BODY_BYTES);
    check("sent back", sum(master, "SNDBCK_PUT_NUMS", pair), 1L);
    try {
      throw new AssertionError("sent back by idle: " + sum(master, "SNDBCK_PUT_NUMS", TOPIC + "@idle"));
    } catch (MQClientException absent) {
      check("the code that the exporter does not log", absent.getResponseCode(), 1);
    }
  }

  private long sum(String master, String name, String key) throws Exception {
    var stats = admin.viewBrokerStatsData(master, name, key);
    check(name + " by hour", stats.getStatsHour().getSum(), stats.getStatsDay().getSum());
    check(name + " has a rate", stats.getStatsMinute().getTps() > 0, stats.getStatsMinute().getSum() > 0);
    return stats.getStatsDay().getSum();
  }

  private static void runtime(Map<String, String> table, long messages) {
    for (String key : INTEGERS.split("\\s+")) {
      matches(table, key, "\\d+");
    }
    for (String key : DECIMALS.split("\\s+")) {
      matches(table, key, "[0-9.]+( [0-9.]+)*");
    }
    matches(table, "commitLogDirCapacity", "Total : " + SIZE + ", Free : " + SIZE + "\\.");
    matches(table, "remainHowManyDataToFlush", SIZE);
    matches(table, "putMessageDistributeTime", "(\\[[^ :]+\\]:\\d+ ?){13}");
    matches(table, "msgPutTotalTodayNow", Long.toString(messages));
    matches(table, "msgGetTotalTodayNow", Long.toString(messages));
    matches(table, "commitLogMaxOffset", "[1-9]\\d+");
  }

  private static void matches(Map<String, String> table, String key, String pattern) {
    check(key + " is " + table.get(key), table.getOrDefault(key, "").matches(pattern), true);
  }

  private static void check(String what, Object found, Object expected) {
    if (!Objects.equals(found, expected)) {
      throw new AssertionError(what + ": expected " + expected + ", found " + found);
    }
  }

  /** Waits until a probe returns the expected value; an exception counts as another value. */
  private static void until(String what, Callable<Object> probe, Object expected) throws Exception {
    long end = System.currentTimeMillis() + WAIT_MS;
    Object found;
    do {
      try {
        found = probe.call();
      } catch (Exception failure) {
        found = failure;
      }
      if (expected.equals(found)) {
        return;
      }
      Thread.sleep(100);
    } while (System.currentTimeMillis() < end);
    check(what, found, expected);
  }
}
