import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.admin.ConsumeStats;
import org.apache.rocketmq.remoting.protocol.body.ConsumerRunningInfo;
import org.apache.rocketmq.tools.monitor.DefaultMonitorListener;
import org.apache.rocketmq.tools.monitor.MonitorConfig;
import org.apache.rocketmq.tools.monitor.MonitorService;
import org.apache.rocketmq.tools.monitor.UndoneMsgs;

/** The numbers and listings that Apache's tools show. */
@SuppressWarnings("deprecation") // Only DefaultMQPullConsumer pulls and commits on request.
final class Monitoring {
  private static final long TIMEOUT_MS = 20_000;

  private Monitoring() {}

  /** A group that has pulled 6 messages of 10, committed 2, and sent one back twice. */
  static void progress(Stage stage) throws Exception {
    var admin = stage.admin();
    var queue = stage.topic(1).get(0);
    String master = stage.master();
    String name = stage.name;
    var producer = stage.producer();
    for (int nth = 0; nth < 10; nth++) {
      producer.send(stage.message("m" + nth), queue);
    }
    var consumer = new DefaultMQPullConsumer(name, Stage.HOOK);
    consumer.setRegisterTopics(Set.of(name));
    stage.configure(consumer, consumer::shutdown).start();
    var pulled = consumer.pull(queue, "*", 0, 6, TIMEOUT_MS).getMsgFoundList();
    admin.updateConsumeOffset(master, name, queue, 2);
    consumer.sendMessageBack(pulled.get(0), 1, "broker-a");
    var retries = new MessageQueue("%RETRY%" + name, "broker-a", 0);
    Stage.until("a retry", () -> consumer.maxOffset(retries), 1L);
    consumer.sendMessageBack(consumer.pull(retries, "*", 0, 1, TIMEOUT_MS).getMsgFoundList().get(0), -1, "broker-a");

    // RocketMQ samples its counters every 10 s.
    var sums = Map.of("TOPIC_PUT_NUMS", 10L, "GROUP_GET_NUMS", 6L, "SNDBCK_PUT_NUMS", 2L);
    for (var sum : sums.entrySet()) {
      String key = sum.getKey().startsWith("TOPIC") ? name : name + "@" + name;
      Stage.until(
          sum.getKey(),
          () -> admin.viewBrokerStatsData(master, sum.getKey(), key).getStatsMinute().getSum(),
          sum.getValue());
      stage.observe(
          sum.getKey() + ".avgpt",
          () -> admin.viewBrokerStatsData(master, sum.getKey(), key).getStatsMinute().getAvgpt());
      stage.observe(sum.getKey() + ".absent", () -> admin.viewBrokerStatsData(master, sum.getKey(), "a@b"));
    }
    stage.observe("other-cluster", () -> admin.viewBrokerStatsData(master, "BROKER_PUT_NUMS", "other"));
    stage.observe("put-tps", () -> admin.examineTopicStats(master, name).getTopicPutTps() > 0);
    stage.observe("absent-topic", () -> admin.examineTopicStats(master, "absent"));
    Stage.until(
        "a dead letter",
        () -> admin.examineTopicStats("%DLQ%" + name).getOffsetTable().values().iterator().next().getMaxOffset(),
        1L);

    var api = producer.getDefaultMQProducerImpl().getMqClientFactory().getMQClientAPIImpl();
    stage.observe("one-topic", () -> summary(admin.examineConsumeStats(name, name)));
    stage.observe("of-absent", () -> summary(admin.examineConsumeStats(master, name, "absent", TIMEOUT_MS)));
    var listed = List.of(name, "absent", retries.getTopic());
    stage.observe("listed", () -> summary(api.getConsumeStats(master, name, listed, TIMEOUT_MS)));
    for (boolean isOrder : List.of(false, true)) {
      stage.observe(
          "of-broker-" + isOrder,
          () ->
              admin.fetchConsumeStatsInBroker(master, isOrder, TIMEOUT_MS).getConsumeStatsList().stream()
                  .flatMap(groups -> groups.getOrDefault(name, List.of()).stream())
                  .filter(stats -> stats.getOffsetTable().containsKey(queue))
                  .map(Monitoring::summary)
                  .toList());
    }
  }

  /** A push consumer, whose group also has an offset in a topic that it no longer subscribes to. */
  static void members(Stage stage) throws Exception {
    var admin = stage.admin();
    var queue = stage.topic(1).get(0);
    String master = stage.master();
    String name = stage.name;
    String former = name + "-former";
    admin.createAndUpdateTopicConfig(master, new TopicConfig(former, 1, 1, 6));
    var producer = stage.producer();
    var consumer = stage.consumer(name);
    consumer.subscribe(name, "paid || sent");
    // RocketMQ creates the retry topic with the first heartbeat.
    consumer.setPollNameServerInterval(500);
    var received = Stage.collect(consumer);
    Stage.until("a member", () -> admin.examineConsumerConnectionInfo(name).getConnectionSet().size(), 1);
    // RocketMQ's consumer skips a message that is sent while it looks for its start.
    var rebalance = consumer.getDefaultMQPushConsumerImpl().getRebalanceImpl();
    Stage.until("the queue is taken", () -> rebalance.getProcessQueueTable().containsKey(queue), true);
    admin.updateConsumeOffset(master, name, new MessageQueue(former, "broker-a", 0), 0);
    var message = stage.message("m");
    message.setTags("paid");
    producer.send(message, queue);
    Stage.until("a delivery", received::size, 1);
    Stage.until("a rate", () -> admin.examineConsumeStats(name).getConsumeTps() > 0, true);
    Stage.until("a commit", () -> admin.examineConsumeStats(name).getOffsetTable().get(queue).getConsumerOffset(), 1L);
    Stage.until("the retry queue", () -> admin.examineConsumeStats(name).getOffsetTable().size(), 2);

    stage.observe("all-topics", () -> offsets(admin.examineConsumeStats(name)));
    stage.observe("former", () -> summary(admin.examineConsumeStats(master, name, former, TIMEOUT_MS)));
    stage.observe("groups-of-former", () -> admin.queryTopicConsumeByWho(former).getGroupList());
    stage.observe("groups-of-retries", () -> admin.queryTopicConsumeByWho("%RETRY%" + name).getGroupList());
    stage.observe(
        "retries",
        () -> admin.examineTopicStats("%RETRY%" + name).getOffsetTable().values().iterator().next().getMaxOffset());
    var group = admin.examineConsumerConnectionInfo(name);
    var subscription = group.getSubscriptionTable().get(name);
    stage.observe("model", () -> List.of(group.getConsumeType(), group.getMessageModel(), group.getConsumeFromWhere()));
    stage.observe("tags", () -> List.of(new TreeSet<>(subscription.getTagsSet()), new TreeSet<>(subscription.getCodeSet())));
    stage.observe("absent-member", () -> admin.getConsumerRunningInfo(name, "absent", false));
    Stage.until("a producer", () -> admin.getAllProducerInfo(master).getData().get(name).size(), 1);
    var info = admin.getAllProducerInfo(master).getData().get(name).get(0);
    stage.observe(
        "producer",
        () -> List.of(info.getLanguage(), info.getVersion(), info.getRemoteIP().charAt(0), info.getLastUpdateTimestamp() > 0));
    monitor(stage);
    commands(stage);
  }

  /** One round of {@code startMonitoring}. */
  private static void monitor(Stage stage) throws Exception {
    Map<String, Object> reports = new ConcurrentHashMap<>();
    var listener =
        new DefaultMonitorListener() {
          @Override
          public void reportUndoneMsgs(UndoneMsgs undone) {
            if (undone.getConsumerGroup().equals(stage.name)) {
              reports.put(undone.getTopic(), undone.getUndoneMsgsTotal());
            }
          }

          @Override
          public void reportConsumerRunningInfo(TreeMap<String, ConsumerRunningInfo> members) {
            if (members.firstKey().contains(stage.name)) {
              reports.put("members", members.size());
            }
          }
        };
    var config = new MonitorConfig();
    config.setNamesrvAddr(stage.nameServer);
    var service = new MonitorService(config, listener, Stage.HOOK);
    service.start();
    service.doMonitorWork();
    service.shutdown();
    stage.observe("monitor", () -> new TreeMap<>(reports));
  }

  private static void commands(Stage stage) throws Exception {
    String master = stage.master();
    Stage.check("a missing value", Tools.mqadmin(stage, "clusterList", "broker-a").contains("null"), false);
    Tools.mqadmin(stage, "producer -b " + master, "producer group (" + stage.name + ")");
    Path directory = Path.of(System.getProperty("user.home"), "metrics");
    Tools.mqadmin(stage, "exportMetrics -c DefaultCluster -f " + directory, "success");
    String exported = Files.readString(directory.resolve("metrics.json"));
    for (String text : List.of("consumeQueueDiskRatio", "messageAverageSize", "JAVA%V5_5_0")) {
      stage.observe("exported-" + text, () -> exported.contains(text));
    }
  }

  /** Whether there is a rate, which lasts a minute, and the offsets. */
  private static String summary(ConsumeStats stats) {
    return (stats.getConsumeTps() > 0) + " " + offsets(stats);
  }

  /** By topic: the end, committed and pull offset, and whether there is a time. */
  private static Map<String, Object> offsets(ConsumeStats stats) {
    Map<String, Object> topics = new TreeMap<>();
    stats.getOffsetTable().forEach(
        (queue, at) ->
            topics.put(
                queue.getTopic(),
                List.of(at.getBrokerOffset(), at.getConsumerOffset(), at.getPullOffset(), at.getLastTimestamp() > 0)));
    return topics;
  }
}
