import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Consumers that must go on after a reset, or without a broker group. */
@SuppressWarnings("deprecation") // Version 4 has only commitSync.
final class Resuming {
  private Resuming() {}

  private static long committed(Stage stage, MessageQueue queue) throws Exception {
    return stage.admin().examineConsumeStats(stage.name).getOffsetTable().get(queue).getConsumerOffset();
  }

  private static void printTime(Stage stage, long since) {
    System.err.println(stage.name + ": a message after " + (System.currentTimeMillis() - since) + " ms");
  }

  /** An orderly consumer has prefetched to the end of its queue. */
  static void skipPrefetched(Stage stage) throws Exception {
    skip(stage, 1000);
  }

  /** An orderly consumer has stopped pulling, because its buffer is full. */
  static void skipUnfetched(Stage stage) throws Exception {
    skip(stage, 10);
  }

  private static void skip(Stage stage, int buffer) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    producer.send(Collections.nCopies(50, "bad").stream().map(stage::message).toList(), queue);
    Stage.until("the end", () -> stage.admin().maxOffset(queue), 50L);
    List<String> attempts = new CopyOnWriteArrayList<>();
    var consumer = stage.consumer(stage.name);
    consumer.setPullThresholdForQueue(buffer);
    consumer.registerMessageListener(
        (MessageListenerOrderly)
            (messages, context) -> {
              String body = Stage.body(messages.get(0));
              attempts.add(body);
              return body.equals("bad")
                  ? ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT
                  : ConsumeOrderlyStatus.SUCCESS;
            });
    consumer.start();
    Stage.until("a third attempt", () -> attempts.size() > 2, true);
    Stage.check("the new offset", stage.admin().resetOffsetByTimestamp(stage.name, stage.name, -1, true).get(queue), 50L);
    long since = System.currentTimeMillis();
    producer.send(stage.message("new"), queue);
    Stage.until("the new message", () -> attempts.contains("new"), true);
    printTime(stage, since);
    Stage.until("committed", () -> committed(stage, queue), 51L);
  }

  private static DefaultLitePullConsumer lite(Stage stage, MessageQueue queue) throws Exception {
    var consumer = new DefaultLitePullConsumer(stage.name, Stage.HOOK);
    stage.configure(consumer, consumer::shutdown).setAutoCommit(false);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.setPullBatchSize(10);
    consumer.setPersistConsumerOffsetInterval(500);
    consumer.start();
    consumer.assign(List.of(queue));
    return consumer;
  }

  /** Polls until it has the messages of exactly these offsets. */
  private static void poll(DefaultLitePullConsumer consumer, int from, int to) throws Exception {
    List<Integer> offsets = new ArrayList<>();
    Stage.until(
        "offsets",
        () -> {
          for (MessageExt message : consumer.poll(100)) {
            offsets.add((int) message.getQueueOffset());
          }
          return offsets;
        },
        IntStream.range(from, to).boxed().toList());
  }

  /** A running lite pull consumer is reset to the start, commits 20 of 100, and restarts. */
  static void replay(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    producer.send(Collections.nCopies(100, "m").stream().map(stage::message).toList(), queue);
    Stage.until("the end", () -> stage.admin().maxOffset(queue), 100L);
    var consumer = lite(stage, queue);
    poll(consumer, 0, 100);
    consumer.commitSync();
    Stage.until("committed", () -> committed(stage, queue), 100L);

    // The other broker group refuses it until it has learned of the new consumer group.
    Stage.until("the reset", () -> stage.admin().resetOffsetByTimestamp(stage.name, stage.name, 1, true).get(queue), 0L);
    poll(consumer, 0, 10);
    Stage.until("the timer resends the old offset", () -> committed(stage, queue), 100L);
    consumer.commitSync();
    Stage.until("the first batch", () -> committed(stage, queue), 10L);
    poll(consumer, 10, 20);
    consumer.commitSync();
    consumer.shutdown();
    Stage.until("the second batch", () -> committed(stage, queue), 20L);
    poll(lite(stage, queue), 20, 100);
  }

  /** The topic has one message in broker-a, and its other broker group is stopped. */
  static void halfStopped(Stage stage) throws Exception {
    long since = System.currentTimeMillis();
    var consumer = stage.consumer(stage.name);
    var received = Stage.collect(consumer);
    Stage.until("messages", received::size, 1);
    printTime(stage, since);
    var queues = consumer.fetchSubscribeMessageQueues(stage.name);
    Stage.check("brokers", queues.stream().map(MessageQueue::getBrokerName).distinct().toList(), List.of("broker-a"));
  }
}
