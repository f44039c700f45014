import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Scenarios of producers. */
final class Producing {
  private Producing() {}

  static void sends(Stage stage) throws Exception {
    var queues = stage.topic(2);
    var producer = stage.producer();
    Message full = stage.message("full");
    full.setTags("a|b");
    full.setKeys(List.of("k1", "k2"));
    full.setFlag(7);
    full.putUserProperty("lines", "one\ntwo \u4e09");
    SendResult result = producer.send(full, (all, message, arg) -> all.get(1), null);
    Stage.check("status", result.getSendStatus(), SendStatus.SEND_OK);
    Stage.check("first offset", result.getQueueOffset(), 0L);

    Message twice = stage.message("twice");
    producer.send(twice);
    producer.send(twice);
    producer.send(List.of(stage.message("batch 1"), stage.message("batch 2")));
    producer.sendOneway(stage.message("one-way"));
    String large = "large".repeat(2000);
    producer.send(stage.message(large));
    var sent = new CompletableFuture<SendResult>();
    producer.send(
        stage.message("async"),
        queues.get(0),
        new SendCallback() {
          @Override
          public void onSuccess(SendResult result) {
            sent.complete(result);
          }

          @Override
          public void onException(Throwable failure) {
            sent.completeExceptionally(failure);
          }
        });
    Stage.check("queue", sent.get(30, TimeUnit.SECONDS).getMessageQueue(), queues.get(0));

    var received = Stage.collect(stage.consumer(stage.name));
    var all = List.of("async", "batch 1", "batch 2", "full", large, "one-way", "twice", "twice");
    Stage.until("bodies", () -> Stage.bodies(received), all);
    MessageExt got = received.stream().filter(m -> Stage.body(m).equals("full")).findAny().get();
    Stage.check(
        "the message",
        List.of(got.getMsgId(), got.getTags(), got.getKeys(), got.getFlag(), got.getQueueId()),
        List.of(result.getMsgId(), "a|b", "k1 k2", 7, result.getMessageQueue().getQueueId()));
    Stage.check("property", got.getUserProperty("lines"), "one\ntwo \u4e09");
  }

  /** Needs topic creation on use. */
  static void creation(Stage stage) throws Exception {
    stage.producer().send(stage.message("first"));
    Stage.until(
        "queues",
        () -> stage.admin().examineTopicRouteInfo(stage.name).getQueueDatas().get(0).getWriteQueueNums(),
        4);
    var received = Stage.collect(stage.consumer(stage.name));
    Stage.until("bodies", () -> Stage.bodies(received), List.of("first"));
  }

  static void delays(Stage stage) throws Exception {
    stage.topic(1);
    var producer = stage.producer();
    var received = Stage.collect(stage.consumer(stage.name));
    Message level = stage.message("level");
    level.setDelayTimeLevel(2);
    Message timer = stage.message("timer");
    timer.getProperties().put("TIMER_DELAY_MS", "6000");
    long start = System.currentTimeMillis();
    producer.send(level);
    producer.send(timer);
    producer.send(stage.message("plain"));
    Stage.until("bodies", () -> Stage.bodies(received), List.of("level", "plain", "timer"));
    for (MessageExt message : received) {
      boolean late = message.getStoreTimestamp() >= start + 5000;
      Stage.check("is late: " + message, late || Stage.body(message).equals("plain"), true);
    }
  }

  /** Needs a 5.x client. */
  static void recall(Stage stage) throws Exception {
    stage.topic(1);
    var producer = stage.producer();
    var received = Stage.collect(stage.consumer(stage.name));
    Message recalled = stage.message("recalled");
    Stage.call(recalled, "setDelayTimeMs", 8000L);
    SendResult result = producer.send(recalled);
    Object id = Stage.call(producer, "recallMessage", stage.name, Stage.call(result, "getRecallHandle"));
    Stage.check("id", id, result.getMsgId());
    Message later = stage.message("later");
    Stage.call(later, "setDelayTimeMs", 10_000L);
    producer.send(later);
    Stage.until("bodies", () -> Stage.bodies(received), List.of("later"));
  }

  static void transactions(Stage stage) throws Exception {
    stage.topic(1);
    var producer = new TransactionMQProducer(stage.name, Stage.HOOK);
    List<String> checked = new java.util.concurrent.CopyOnWriteArrayList<>();
    producer.setTransactionListener(
        new TransactionListener() {
          @Override
          public LocalTransactionState executeLocalTransaction(Message message, Object verdict) {
            return (LocalTransactionState) verdict;
          }

          @Override
          public LocalTransactionState checkLocalTransaction(MessageExt message) {
            checked.add(Stage.body(message));
            return Stage.body(message).endsWith("commit")
                ? LocalTransactionState.COMMIT_MESSAGE
                : LocalTransactionState.ROLLBACK_MESSAGE;
          }
        });
    stage.start(producer);
    // On RocketMQ, a new group skips a message that arrives while it looks up its first offset.
    var consumer = stage.consumer(stage.name);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    var received = Stage.collect(consumer);
    producer.sendMessageInTransaction(stage.message("rollback"), LocalTransactionState.ROLLBACK_MESSAGE);
    producer.sendMessageInTransaction(stage.message("commit"), LocalTransactionState.COMMIT_MESSAGE);
    producer.sendMessageInTransaction(stage.message("late rollback"), LocalTransactionState.UNKNOW);
    producer.sendMessageInTransaction(stage.message("late commit"), LocalTransactionState.UNKNOW);
    var late = List.of("late commit", "late rollback");
    Stage.until("checks", () -> checked.stream().distinct().sorted().toList(), late);
    Stage.until("bodies", () -> Stage.bodies(received), List.of("commit", "late commit"));
  }

  static void reply(Stage stage) throws Exception {
    stage.topic(1);
    var responder = stage.start(new DefaultMQProducer("responder", Stage.HOOK));
    var consumer = stage.consumer(stage.name);
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) -> {
              try {
                byte[] body = stage.message("re: " + Stage.body(messages.get(0))).getBody();
                responder.send(MessageUtil.createReplyMessage(messages.get(0), body));
              } catch (Exception failure) {
                failure.printStackTrace();
              }
              return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
    consumer.start();
    Stage.check("reply", Stage.body(stage.producer().request(stage.message("hi"), 40_000)), "re: hi");
  }

  /** Needs topic creation on use. */
  static void trace(Stage stage) throws Exception {
    stage.topic(1);
    var producer = stage.start(new DefaultMQProducer(stage.name, Stage.HOOK, true, null));
    String id = producer.send(stage.message("traced")).getMsgId();
    Stage.until(
        "a trace",
        () -> {
          var found = stage.admin().queryMessage("RMQ_SYS_TRACE_TOPIC", id, 9, 0, Long.MAX_VALUE);
          return Stage.body(found.getMessageList().get(0)).startsWith("Pub");
        },
        true);
  }

  /** Needs a 5.x client. Leaves one message of each format for readers of the other protocol. */
  static void compression(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    List<String> sent = new ArrayList<>();
    for (String format : List.of("LZ4", "ZLIB", "ZSTD")) {
      Stage.call(producer, "setCompressType", format);
      sent.add(format.repeat(5000));
      producer.send(stage.message(format.repeat(5000)), queue);
    }
    var received = Stage.collect(stage.consumer(stage.name));
    Stage.until("bodies", () -> Stage.bodies(received).equals(sent), true);
  }
}
