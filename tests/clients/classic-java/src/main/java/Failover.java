import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Scenarios whose clients run across a leader kill. Each creates a file of its name in the directory
 * of the system property `barrier`; the test then kills the leader, and creates `killed` there.
 */
final class Failover {
  private static final Path BARRIER = Path.of(System.getProperty("barrier"));
  private static final int MESSAGES = 100;

  private Failover() {}

  private static boolean isKilled() {
    return Files.exists(BARRIER.resolve("killed"));
  }

  private static void awaitKill(Stage stage) throws Exception {
    Files.createFile(BARRIER.resolve(stage.name));
    Stage.until("the leader is killed", Failover::isKilled, true);
  }

  /** Sends half of the messages before the kill, and returns all bodies in order. */
  private static List<String> sendAcrossKill(Stage stage, List<MessageExt> received) throws Exception {
    var producer = stage.producer();
    var bodies = IntStream.range(0, MESSAGES).mapToObj(n -> String.format("%03d", n)).toList();
    for (int n = 0; n < MESSAGES; n++) {
      if (n == MESSAGES / 2) {
        Stage.until("the consumer runs", received::isEmpty, false);
        awaitKill(stage);
      }
      Message message = stage.message(bodies.get(n));
      // Sends fail until the client has the new leader's route.
      Stage.until("a send", () -> producer.send(message).getSendStatus(), SendStatus.SEND_OK);
    }
    return bodies;
  }

  static void push(Stage stage) throws Exception {
    stage.topic(4);
    var received = Stage.collect(stage.consumer(stage.name));
    var sent = sendAcrossKill(stage, received);
    Stage.until("each message once", () -> Stage.bodies(received), sent);
  }

  static void orderly(Stage stage) throws Exception {
    stage.topic(1);
    List<MessageExt> received = new CopyOnWriteArrayList<>();
    var consumer = stage.consumer(stage.name);
    consumer.registerMessageListener(
        (MessageListenerOrderly)
            (messages, context) -> {
              received.addAll(messages);
              return ConsumeOrderlyStatus.SUCCESS;
            });
    consumer.start();
    var sent = sendAcrossKill(stage, received);
    Stage.until("each message once, in order", () -> received.stream().map(Stage::body).toList(), sent);
  }

  /** The new leader checks the transactions that were open at the kill. */
  static void transaction(Stage stage) throws Exception {
    stage.topic(1);
    var verdicts =
        Map.of("commit", LocalTransactionState.COMMIT_MESSAGE, "rollback", LocalTransactionState.ROLLBACK_MESSAGE);
    Set<String> decided = ConcurrentHashMap.newKeySet();
    var producer = new TransactionMQProducer(stage.name, Stage.HOOK);
    producer.setTransactionListener(
        new TransactionListener() {
          @Override
          public LocalTransactionState executeLocalTransaction(Message message, Object verdict) {
            return (LocalTransactionState) verdict;
          }

          @Override
          public LocalTransactionState checkLocalTransaction(MessageExt message) {
            if (!isKilled()) {
              return LocalTransactionState.UNKNOW;
            }
            decided.add(Stage.body(message));
            return verdicts.getOrDefault(Stage.body(message), LocalTransactionState.UNKNOW);
          }
        });
    stage.start(producer);
    var received = Stage.collect(stage.consumer(stage.name));
    for (String body : verdicts.keySet()) {
      producer.sendMessageInTransaction(stage.message(body), LocalTransactionState.UNKNOW);
    }
    awaitKill(stage);
    Stage.until("checks", () -> decided, verdicts.keySet());
    producer.sendMessageInTransaction(stage.message("later"), LocalTransactionState.COMMIT_MESSAGE);
    Stage.until("bodies", () -> Stage.bodies(received), List.of("commit", "later"));
  }

  /** A message fails under the old leader, and is consumed from the new one's retry topic. */
  static void retry(Stage stage) throws Exception {
    stage.topic(1);
    stage.producer().send(stage.message("failing"));
    List<Long> beforeKill = new CopyOnWriteArrayList<>();
    Set<Long> afterKill = ConcurrentHashMap.newKeySet();
    var consumer = stage.consumer(stage.name);
    consumer.setMaxReconsumeTimes(1000);
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) -> {
              MessageExt message = messages.get(0);
              if (message.getReconsumeTimes() > 0) {
                (isKilled() ? afterKill : beforeKill).add(message.getQueueOffset());
              }
              context.setDelayLevelWhenNextConsume(1);
              // The first may be the client's own retry of a message that it could not send back.
              return afterKill.size() < 2
                  ? ConsumeConcurrentlyStatus.RECONSUME_LATER
                  : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
    consumer.start();
    Stage.until("a retry", beforeKill::isEmpty, false);
    awaitKill(stage);
    Stage.until("retries from the new leader", () -> afterKill.size() >= 2, true);
  }
}
