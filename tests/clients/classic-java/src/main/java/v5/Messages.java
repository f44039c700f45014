import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * Properties, sizes and delays, for a comparison between servers that have maxMessageSize=8388608
 * and messageDelayLevel=1s 2s 1s 1d.
 */
@SuppressWarnings("deprecation") // Applications still use DefaultMQPullConsumer.
final class Messages {
  private Messages() {}

  /** A message with properties, written as NAME=VALUE. */
  private static Message message(Stage stage, String body, String... properties) {
    Message message = stage.message(body);
    for (String property : properties) {
      String[] parts = property.split("=", 2);
      MessageAccessor.putProperty(message, parts[0], parts[1]);
    }
    return message;
  }

  private static DefaultMQPullConsumer reader(Stage stage) throws Exception {
    var consumer = new DefaultMQPullConsumer(stage.name + "-reader", Stage.HOOK);
    stage.configure(consumer, consumer::shutdown).start();
    return consumer;
  }

  private static List<MessageExt> found(PullResult result) {
    return result.getMsgFoundList() == null ? List.of() : result.getMsgFoundList();
  }

  /** Waits for the message at an offset. */
  private static MessageExt at(DefaultMQPullConsumer reader, MessageQueue queue, long offset) throws Exception {
    Stage.until(queue + " at " + offset, () -> reader.maxOffset(queue) > offset, true);
    return found(reader.pull(queue, "*", offset, 1)).get(0);
  }

  /** The properties that concern delays and priorities; times only by their presence. */
  private static Map<String, String> scheduling(Message message) {
    Map<String, String> properties = new TreeMap<>(message.getProperties());
    properties.keySet().removeIf(name -> !name.matches("DELAY|TIMER_.*|REAL_.*|_SYS_.*"));
    properties.replaceAll((name, value) -> name.endsWith("_MS") ? "set" : value);
    return properties;
  }

  static void sizes(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    producer.setMaxMessageSize(12 << 20);
    producer.setCompressMsgBodyOverHowmuch(12 << 20);
    var reader = reader(stage);
    for (int bytes : List.of(6 << 20, 8 << 20, (8 << 20) + 1)) {
      Message message = new Message(stage.name, new byte[bytes]);
      stage.observe(
          "body-" + bytes,
          () -> at(reader, queue, producer.send(message, queue).getQueueOffset()).getBody().length);
    }
    for (int count : List.of(5000, 10_000)) {
      var batch = Stream.generate(() -> stage.message("m")).limit(count).toList();
      stage.observe("batch-" + count, () -> producer.send(batch, queue).getOffsetMsgId().split(",").length);
    }
    var halves = Stream.generate(() -> new Message(stage.name, new byte[5 << 20])).limit(2).toList();
    stage.observe("batch-of-10-MiB", () -> producer.send(halves, queue).getSendStatus());
    for (int bytes : List.of(32_000, 32_500, 32_767)) {
      Message message = message(stage, "m", "p=" + "x".repeat(bytes));
      stage.observe(
          "property-" + bytes,
          () -> at(reader, queue, producer.send(message, queue).getQueueOffset()).getProperty("p").length());
    }
    for (int hours : List.of(71, 73)) {
      Message message = message(stage, "m", "TIMER_DELAY_SEC=" + hours * 3600);
      stage.observe("timer-" + hours + "h", () -> producer.send(message, queue).getSendStatus());
    }
  }

  static void propertyFilters(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    SendResult first = producer.send(message(stage, "one", "KEYS=k1"), queue);
    stage.observe("transaction-id", () -> first.getMsgId().equals(first.getTransactionId()));
    producer.send(message(stage, "two", "KEYS=k1  k2 ", "__SHARDINGKEY=s", "BUYER_ID=7"), queue);
    producer.send(message(stage, "late", "DELAY=1"), queue);
    var reader = reader(stage);
    at(reader, queue, 2);
    // The client refuses SQL until a heartbeat has told it the broker's version.
    var client = reader.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory();
    Stage.until("a heartbeat", () -> client.sendHeartbeatToBroker(0, queue.getBrokerName(), stage.master()), true);
    Map<String, String> filters =
        Map.of(
            "key", "KEYS = 'k1'",
            "keys", "KEYS = 'k1  k2 '",
            "no-keys", "KEYS IS NULL",
            "id", "UNIQ_KEY = '" + first.getMsgId() + "'",
            "sharding-key", "__SHARDINGKEY = 's'",
            "reserved", "BUYER_ID > 6 AND WAIT = TRUE",
            "delay", "DELAY = 1 AND REAL_QID = 0",
            "broker", "CLUSTER = 'DefaultCluster' AND MSG_REGION = 'DefaultRegion' AND TRACE_ON = TRUE",
            "of-the-client", "MAX_OFFSET IS NOT NULL");
    filters.forEach(
        (what, sql) ->
            stage.observe(what, () -> Stage.bodies(found(reader.pull(queue, MessageSelector.bySql(sql), 0, 9)))));
  }

  /** Level 3 and the first retry take a second; higher levels and the second retry take a day. */
  static void levels(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    producer.send(message(stage, "level-9", "DELAY=9"), queue);
    producer.send(message(stage, "level-3", "DELAY=3", "TIMER_DELAY_SEC=3600"), queue);
    List<MessageExt> seen = new CopyOnWriteArrayList<>();
    var consumer = stage.consumer(stage.name);
    consumer.setPollNameServerInterval(1000);
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) -> {
              seen.addAll(messages);
              return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            });
    consumer.start();
    Stage.until("the first retry", seen::size, 2);
    for (MessageExt it : seen) {
      stage.observe(Stage.body(it) + "-" + it.getReconsumeTimes(), () -> scheduling(it));
    }
  }

  static void priorities(Stage stage) throws Exception {
    var queues = stage.topic(4);
    var producer = stage.producer();
    var reader = reader(stage);
    for (String other : List.of("a=b", "__SHARDINGKEY=s", "DELAY=0")) {
      for (int priority : List.of(2, 9)) {
        SendResult sent = producer.send(message(stage, "m", other, "_SYS_MSG_PRIORITY_=" + priority), queues.get(1));
        MessageExt stored = at(reader, sent.getMessageQueue(), sent.getQueueOffset());
        stage.observe(other + "-" + priority, () -> List.of(stored.getQueueId(), scheduling(stored)));
      }
    }
  }

  /** A consumer sends a message again, with the properties that it got. */
  static void forwarding(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    var reader = reader(stage);
    producer.send(message(stage, "m", "TIMER_DELAY_SEC=2"), queue);
    MessageExt fired = at(reader, queue, 0);
    stage.observe("timer", () -> scheduling(fired));
    MessageAccessor.putProperty(fired, "TIMER_DELAY_SEC", "3600");
    producer.send(fired, queue);
    stage.observe("again", () -> scheduling(at(reader, queue, 1)));
    producer.send(message(stage, "m", "TIMER_DELIVER_MS=1000"), queue);
    stage.observe("past", () -> scheduling(at(reader, queue, 2)));
  }

  /** Whether a consumer gets each of RocketMQ's properties as it was sent. */
  static void systemProperties(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    var reader = reader(stage);
    for (var field : MessageConst.class.getFields()) {
      if (field.getName().startsWith("PROPERTY_") || field.getName().equals("DUP_INFO")) {
        String name = (String) field.get(null);
        stage.observe(
            name,
            () -> {
              long offset = reader.maxOffset(queue);
              producer.send(message(stage, "m", name + "=1"), queue);
              String value = at(reader, queue, offset).getProperty(name);
              return value == null ? "removed" : value.equals("1") ? "kept" : "replaced";
            });
      }
    }
  }

  /** The first message to arrive, after a timer, its delete marker and a later timer. */
  static void cancel(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    long due = System.currentTimeMillis() + 10_000;
    String id = producer.send(message(stage, "cancelled", "TIMER_DELIVER_MS=" + due), queue).getMsgId();
    producer.send(message(stage, "marker", "TIMER_DELIVER_MS=" + due, "TIMER_DEL_UNIQKEY=" + id), queue);
    producer.send(message(stage, "later", "TIMER_DELIVER_MS=" + (due + 2000)), queue);
    stage.observe("first", () -> Stage.body(at(reader(stage), queue, 0)));
  }

  /** Properties that select a feature of the broker. */
  static void features(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    for (String name : List.of("INNER_MULTI_DISPATCH", "__LITE_TOPIC", "INNER_NUM", "TIMER_DEL_UNIQKEY")) {
      Message message = message(stage, "m", name + "=1", "TIMER_DELAY_SEC=3600");
      stage.observe(name, () -> producer.send(message, queue).getSendStatus());
    }
  }
}
