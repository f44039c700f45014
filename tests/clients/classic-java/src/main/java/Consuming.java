import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.common.UtilAll;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Scenarios of consumers. */
@SuppressWarnings("deprecation") // Applications still use DefaultMQPullConsumer and commitSync.
final class Consuming {
  private Consuming() {}

  private static List<String> numbers(int from, int to) {
    return IntStream.range(from, to).mapToObj(n -> String.format("%02d", n)).toList();
  }

  private static void send(Stage stage, MessageQueue queue, List<String> bodies) throws Exception {
    var producer = stage.producer();
    for (String body : bodies) {
      producer.send(stage.message(body), queue);
    }
  }

  private static long committed(Stage stage, MessageQueue queue) throws Exception {
    var table = stage.admin().examineConsumeStats(stage.name).getOffsetTable();
    return table.get(queue).getConsumerOffset();
  }

  /** How many of the topic's queues a consumer pulls. */
  private static long share(Stage stage, DefaultMQPushConsumer consumer) {
    var queues = consumer.getDefaultMQPushConsumerImpl().getRebalanceImpl().getProcessQueueTable();
    return queues.keySet().stream().filter(queue -> queue.getTopic().equals(stage.name)).count();
  }

  static void filters(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var byTag = stage.consumer("filters-tag");
    byTag.subscribe(stage.name, "t1 || t3");
    var bySql = stage.consumer("filters-sql");
    bySql.subscribe(stage.name, MessageSelector.bySql("n > 1 AND TAGS <> 't2'"));
    // A heartbeat that collides with the first rebalance is skipped, and SQL waits for the next.
    bySql.setHeartbeatBrokerInterval(2000);
    var tagged = Stage.collect(byTag);
    var selected = Stage.collect(bySql);
    var producer = stage.producer();
    for (int n = 0; n < 4; n++) {
      Message message = stage.message("m" + n);
      message.setTags("t" + n);
      message.putUserProperty("n", "" + n);
      producer.send(message, queue);
    }
    Stage.until("by tag", () -> Stage.bodies(tagged), List.of("m1", "m3"));
    Stage.until("by SQL", () -> Stage.bodies(selected), List.of("m3"));
  }

  static void seek(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    send(stage, queue, numbers(0, 6));
    var consumer = new DefaultLitePullConsumer(stage.name, Stage.HOOK);
    stage.configure(consumer, consumer::shutdown).setAutoCommit(false);
    consumer.setPullBatchSize(1);
    consumer.setPersistConsumerOffsetInterval(500);
    consumer.start();
    consumer.assign(List.of(queue));
    List<MessageExt> received = new ArrayList<>();
    Stage.until("all", () -> received.addAll(consumer.poll(100)) ? Stage.bodies(received) : null, numbers(0, 6));
    consumer.commitSync();
    Stage.until("committed", () -> committed(stage, queue), 6L);

    consumer.seek(queue, 2);
    Stage.check("after the seek", Stage.bodies(consumer.poll(30_000)), numbers(2, 3));
    consumer.commitSync();
    Stage.until("committed after the seek", () -> committed(stage, queue), 3L);
  }

  static void pull(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    send(stage, queue, numbers(0, 5));
    var consumer = new org.apache.rocketmq.client.consumer.DefaultMQPullConsumer(stage.name, Stage.HOOK);
    stage.configure(consumer, consumer::shutdown).start();
    Stage.until("the end", () -> consumer.maxOffset(queue), 5L);
    Stage.check("the start", consumer.minOffset(queue), 0L);
    Stage.check("by time", consumer.searchOffset(queue, 1), 0L);
    var result = consumer.pull(queue, "*", 1, 3);
    Stage.check("bodies", Stage.bodies(result.getMsgFoundList()), numbers(1, 4));
    Stage.check("next", result.getNextBeginOffset(), 4L);
    Stage.check("at the end", consumer.pull(queue, "*", 5, 3).getPullStatus(), PullStatus.NO_NEW_MSG);
    Stage.check("beyond", consumer.pull(queue, "*", 9, 3).getPullStatus(), PullStatus.OFFSET_ILLEGAL);
    Stage.check("no match", consumer.pull(queue, "x", 0, 3).getPullStatus(), PullStatus.NO_MATCHED_MSG);
  }

  static void rebalance(Stage stage) throws Exception {
    var queues = stage.topic(2);
    long all = queues.size();
    var first = stage.consumer(stage.name);
    var second = stage.consumer(stage.name);
    var atFirst = Stage.collect(first);
    Stage.until("alone", () -> share(stage, first), all);
    var atSecond = Stage.collect(second);
    Stage.until("shared", () -> List.of(share(stage, first), share(stage, second)), List.of(all / 2, all / 2));
    var producer = stage.producer();
    for (MessageQueue queue : queues) {
      producer.send(stage.message("shared"), queue);
    }
    int half = queues.size() / 2;
    Stage.until("half each", () -> List.of(atFirst.size(), atSecond.size()), List.of(half, half));
    for (MessageQueue queue : queues) {
      Stage.until("committed", () -> committed(stage, queue), 1L);
    }
    second.shutdown();
    for (MessageQueue queue : queues) {
      producer.send(stage.message("taken over"), queue);
    }
    Stage.until("the rest, once", atFirst::size, half + queues.size());
  }

  static void broadcast(Stage stage) throws Exception {
    send(stage, stage.topic(1).get(0), numbers(0, 3));
    for (int member = 0; member < 2; member++) {
      var consumer = stage.consumer(stage.name);
      Stage.call(consumer, "setMessageModel", "BROADCASTING");
      consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
      var received = Stage.collect(consumer);
      Stage.until("everything", () -> Stage.bodies(received), numbers(0, 3));
    }
  }

  static List<MessageExt> deadLetters(Stage stage) throws Exception {
    String topic = "%DLQ%" + stage.name;
    Stage.until("dead letters", () -> stage.admin().examineTopicRouteInfo(topic) != null, true);
    var consumer = stage.consumer(stage.name + "-dead");
    consumer.unsubscribe(stage.name);
    consumer.subscribe(topic, "*");
    return Stage.collect(consumer);
  }

  static void retries(Stage stage) throws Exception {
    send(stage, stage.topic(1).get(0), List.of("poison"));
    var consumer = stage.consumer(stage.name);
    consumer.setMaxReconsumeTimes(2);
    consumer.setPollNameServerInterval(1000);
    List<String> attempts = new CopyOnWriteArrayList<>();
    Set<String> ids = java.util.concurrent.ConcurrentHashMap.newKeySet();
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) -> {
              attempts.add(messages.get(0).getTopic() + " " + messages.get(0).getReconsumeTimes());
              ids.add(messages.get(0).getMsgId());
              context.setDelayLevelWhenNextConsume(1);
              return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            });
    consumer.start();
    var dead = deadLetters(stage);
    Stage.until("the dead letter", () -> Stage.bodies(dead), List.of("poison"));
    Stage.check("attempts", attempts, List.of("retries 0", "retries 1", "retries 2"));
    Stage.check("ids", ids, Set.of(dead.get(0).getMsgId()));
    Stage.check("its topic", dead.get(0).getProperty("RETRY_TOPIC"), stage.name);
  }

  static void orderly(Stage stage) throws Exception {
    send(stage, stage.topic(1).get(0), numbers(0, 20));
    var consumer = stage.consumer(stage.name);
    consumer.setMaxReconsumeTimes(1);
    consumer.setSuspendCurrentQueueTimeMillis(10);
    List<String> order = new CopyOnWriteArrayList<>();
    consumer.registerMessageListener(
        (MessageListenerOrderly)
            (messages, context) -> {
              order.add(Stage.body(messages.get(0)));
              return Stage.body(messages.get(0)).equals("05")
                  ? ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT
                  : ConsumeOrderlyStatus.SUCCESS;
            });
    consumer.start();
    List<String> expected = new ArrayList<>(numbers(0, 20));
    expected.add(5, "05");
    Stage.until("the order", () -> order, expected);
    var dead = deadLetters(stage);
    Stage.until("the dead letter", () -> Stage.bodies(dead), List.of("05"));
  }

  static void timestamp(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    send(stage, queue, List.of("before"));
    // The client takes whole seconds.
    long boundary = (System.currentTimeMillis() / 1000 + 1) * 1000;
    Stage.until("the next second", () -> System.currentTimeMillis() > boundary, true);
    send(stage, queue, List.of("after"));
    var consumer = stage.consumer(stage.name);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_TIMESTAMP);
    consumer.setConsumeTimestamp(UtilAll.timeMillisToHumanString3(boundary));
    var received = Stage.collect(consumer);
    Stage.until("committed", () -> committed(stage, queue), 2L);
    Stage.check("bodies", Stage.bodies(received), List.of("after"));
  }

  static void reset(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    send(stage, queue, List.of("again"));
    var received = Stage.collect(stage.consumer(stage.name));
    Stage.until("committed", () -> committed(stage, queue), 1L);
    var reset = stage.admin().resetOffsetByTimestamp(stage.name, stage.name, 1, true);
    Stage.check("the new offset", reset.get(queue), 0L);
    Stage.until("bodies", () -> Stage.bodies(received), List.of("again", "again"));
  }
}
