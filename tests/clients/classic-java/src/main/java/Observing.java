import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Scenarios that expect nothing: they print their outcomes, for a comparison between servers. */
@SuppressWarnings("deprecation") // Applications still use DefaultMQPullConsumer.
final class Observing {
  /** Properties whose values differ from run to run. */
  private static final String VARYING = "UNIQ_KEY|ORIGIN_MESSAGE_ID|.*_TIME|.*_MS|.*_OFFSET|__transactionId__";

  private Observing() {}

  /** Prints a message's fields, and each of its properties. */
  private static void describe(Stage stage, String what, MessageExt it) {
    List<Object> fields =
        List.of(it.getTopic(), it.getQueueId(), it.getFlag(), it.getReconsumeTimes(), it.getBodyCRC());
    stage.observe(what, () -> fields);
    stage.observe(what + ".sysFlag", it::getSysFlag);
    stage.observe(what + ".transactionId", () -> it.getMsgId().equals(it.getTransactionId()));
    new TreeMap<>(it.getProperties())
        .forEach((name, value) -> stage.observe(what + "." + name, () -> name.matches(VARYING) ? "set" : value));
  }

  /** A message of every kind, as its consumer gets it. */
  static void deliveries(Stage stage) throws Exception {
    stage.topic(1);
    var producer = new TransactionMQProducer(stage.name, Stage.HOOK);
    List<MessageExt> checks = new CopyOnWriteArrayList<>();
    producer.setTransactionListener(
        new TransactionListener() {
          @Override
          public LocalTransactionState executeLocalTransaction(Message message, Object verdict) {
            return (LocalTransactionState) verdict;
          }

          @Override
          public LocalTransactionState checkLocalTransaction(MessageExt message) {
            checks.add(message);
            return LocalTransactionState.ROLLBACK_MESSAGE;
          }
        });
    stage.start(producer);
    Message plain = stage.message("plain");
    plain.setTags("tag");
    plain.setKeys(List.of("k1", "k2"));
    plain.setFlag(7);
    plain.putUserProperty("colour", "red");
    producer.send(plain);
    producer.send(List.of(stage.message("batch")));
    producer.send(stage.message("compressed" + " ".repeat(5000)));
    producer.send(with(stage.message("level"), it -> it.setDelayTimeLevel(1)));
    producer.send(with(stage.message("timer"), it -> it.getProperties().put("TIMER_DELAY_SEC", "3")));
    producer.send(stage.message("retry"));
    producer.sendMessageInTransaction(stage.message("committed"), LocalTransactionState.COMMIT_MESSAGE);
    producer.sendMessageInTransaction(stage.message("check"), LocalTransactionState.UNKNOW);

    Map<String, MessageExt> last = new java.util.concurrent.ConcurrentSkipListMap<>();
    var consumer = stage.consumer(stage.name);
    consumer.setMaxReconsumeTimes(1);
    consumer.setPollNameServerInterval(1000);
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) -> {
              String body = Stage.body(messages.get(0)).trim();
              last.put(body, messages.get(0));
              context.setDelayLevelWhenNextConsume(1);
              return body.equals("retry")
                  ? ConsumeConcurrentlyStatus.RECONSUME_LATER
                  : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
    consumer.start();
    var dead = Consuming.deadLetters(stage);
    Stage.until("all", () -> List.of(last.size(), dead.size(), checks.isEmpty()), List.of(7, 1, false));
    last.put("dead", dead.get(0));
    last.put("check", checks.get(0));
    last.forEach((kind, message) -> describe(stage, kind, message));
  }

  private static Message with(Message message, Consumer<Message> change) {
    change.accept(message);
    return message;
  }

  private static Object outcome(SendResult result) {
    return List.of(result.getSendStatus(), result.getMessageQueue().getQueueId(), result.getOffsetMsgId().length());
  }

  private static Object outcome(PullResult result) {
    List<String> bodies = result.getMsgFoundList() == null ? List.of() : Stage.bodies(result.getMsgFoundList());
    return List.of(
        result.getPullStatus(), result.getNextBeginOffset(), result.getMinOffset(), result.getMaxOffset(), bodies);
  }

  /** Sends at and beyond the limits. */
  static void limits(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    producer.setMaxMessageSize(8 << 20);
    producer.setCompressMsgBodyOverHowmuch(8 << 20);
    producer.setRetryTimesWhenSendFailed(0);
    Map<String, Consumer<Message>> changes =
        Map.of(
            "largest-body", it -> it.setBody(new byte[4 << 20]),
            "larger-body", it -> it.setBody(new byte[(4 << 20) + 1]),
            "30k-property", it -> it.putUserProperty("p", "x".repeat(30 << 10)),
            "32000-property", it -> it.putUserProperty("p", "x".repeat(32_000)),
            "33k-property", it -> it.putUserProperty("p", "x".repeat(33 << 10)),
            "long-tag-and-key", it -> it.getProperties().putAll(Map.of("TAGS", "t".repeat(9000), "KEYS", "k".repeat(9000))),
            "level-99", it -> it.setDelayTimeLevel(99),
            "timer-in-the-past", it -> it.getProperties().put("TIMER_DELIVER_MS", "1000"),
            "timer-in-10-years", it -> it.getProperties().put("TIMER_DELAY_SEC", "315360000"),
            "timer-not-a-number", it -> it.getProperties().put("TIMER_DELAY_SEC", "soon"));
    changes.forEach(
        (what, change) -> stage.observe(what, () -> outcome(producer.send(with(stage.message("m"), change), queue))));
    var beyond = new MessageQueue(stage.name, queue.getBrokerName(), 99);
    stage.observe("unknown-queue", () -> outcome(producer.send(stage.message("m"), beyond)));
    stage.admin().createAndUpdateTopicConfig(stage.master(), new TopicConfig(stage.name, 1, 1, 4));
    stage.observe("read-only", () -> outcome(producer.send(stage.message("m"), queue)));
  }

  /** Pulls and offsets at the edges of a queue. */
  static void edges(Stage stage) throws Exception {
    var queues = stage.topic(2);
    var queue = queues.get(0);
    var producer = stage.producer();
    for (String tag : List.of("a", "b", "a")) {
      producer.send(with(stage.message(tag), it -> it.setTags(tag)), queue);
    }
    var consumer = new org.apache.rocketmq.client.consumer.DefaultMQPullConsumer(stage.name, Stage.HOOK);
    stage.configure(consumer, consumer::shutdown).start();
    Stage.until("the end", () -> consumer.maxOffset(queue), 3L);
    for (long offset : List.of(0, 2, 3, 4)) {
      stage.observe("pull-at-" + offset, () -> outcome(consumer.pull(queue, "*", offset, 2)));
      stage.observe("empty-at-" + offset, () -> outcome(consumer.pull(queues.get(1), "*", offset, 2)));
    }
    for (String tag : List.of("a", "a || b", "c")) {
      stage.observe("tag-" + tag, () -> outcome(consumer.pull(queue, tag, 0, 9)));
    }
    for (String sql : List.of("TAGS = 'b'", "absent IS NULL", "absent > 1", "TAGS ==")) {
      stage.observe("sql-" + sql, () -> outcome(consumer.pull(queue, MessageSelector.bySql(sql), 0, 9)));
    }
    var noQueue = new MessageQueue(stage.name, queue.getBrokerName(), 99);
    var noTopic = new MessageQueue("absent", queue.getBrokerName(), 0);
    stage.observe("unknown-queue", () -> outcome(consumer.pull(noQueue, "*", 0, 1)));
    stage.observe("unknown-topic", () -> outcome(consumer.pull(noTopic, "*", 0, 1)));
    long future = System.currentTimeMillis() + 3_600_000;
    for (MessageQueue it : queues) {
      String of = "-of-" + it.getQueueId();
      stage.observe("bounds" + of, () -> List.of(consumer.minOffset(it), consumer.maxOffset(it)));
      stage.observe("search" + of, () -> List.of(consumer.searchOffset(it, 1), consumer.searchOffset(it, future)));
      stage.observe("first-offset" + of, () -> consumer.fetchConsumeOffset(it, true));
      stage.observe("earliest-time" + of, () -> Long.signum(consumer.earliestMsgStoreTime(it)));
    }
    producer.send(Stream.generate(() -> stage.message("many")).limit(50).toList(), queue);
    Stage.until("the batch", () -> consumer.maxOffset(queue), 53L);
    stage.observe("pull-of-50", () -> consumer.pull(queue, "*", 3, 50).getMsgFoundList().size());
    stage.admin().createAndUpdateTopicConfig(stage.master(), new TopicConfig(stage.name, 2, 2, 2));
    stage.observe("write-only", () -> outcome(consumer.pull(queue, "*", 0, 1)));
  }

  /** What tools learn of things that do not exist, or have just been created. */
  static void lookups(Stage stage) throws Exception {
    stage.topic(1);
    var admin = stage.admin();
    String master = stage.master();
    stage.observe("route", () -> admin.examineTopicRouteInfo("absent"));
    stage.observe("topic-config", () -> Stage.call(admin, "examineTopicConfig", master, "absent"));
    stage.observe("consumers", () -> admin.examineConsumerConnectionInfo("absent", master));
    stage.observe("producers", () -> admin.examineProducerConnectionInfo("absent", stage.name));
    stage.observe("progress", () -> admin.examineConsumeStats("absent").getOffsetTable());
    stage.observe("groups", () -> admin.queryTopicConsumeByWho(stage.name).getGroupList());
    stage.observe("key", () -> admin.queryMessage(stage.name, "absent", 9, 0, Long.MAX_VALUE));
    stage.observe("reset", () -> admin.resetOffsetByTimestamp(stage.name, "absent", 1, true).values());
    stage.observe("delete-topic", () -> done(() -> admin.deleteTopicInBroker(java.util.Set.of(master), "absent")));
    stage.observe("delete-group", () -> done(() -> admin.deleteSubscriptionGroup(master, "absent")));
    for (String key : List.of("DefaultCluster", "broker-a", "TBW102", "absent")) {
      String topic = "by-" + key;
      stage.observe("create-" + topic, () -> done(() -> Stage.call(admin, "createTopic", key, topic, 3, Map.of())));
    }
    admin.createAndUpdateTopicConfig(master, new TopicConfig("unequal", 4, 2, 6));
    Stage.until("a route", () -> admin.examineTopicRouteInfo("unequal") != null, true);
    var queues = admin.examineTopicRouteInfo("unequal").getQueueDatas().get(0);
    stage.observe("unequal-counts", () -> List.of(queues.getReadQueueNums(), queues.getWriteQueueNums()));
    stage.observe("clusters", () -> new TreeSet<>(admin.getTopicClusterList(stage.name)));
  }

  private interface Action {
    void run() throws Exception;
  }

  private static String done(Action action) throws Exception {
    action.run();
    return "done";
  }
}
