import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Clients that subscribe again, restart, or leave rebalancing to the broker. */
final class Changing {
  private Changing() {}

  static void resubscribe(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    var producer = stage.producer();
    var consumer = stage.consumer(stage.name);
    consumer.subscribe(stage.name, "A");
    var received = Stage.collect(consumer);
    producer.send(new Message(stage.name, "A", new byte[1]), queue);
    Stage.until("the first", received::size, 1);
    // The client skips the heartbeat of a subscription while another one is in progress.
    Stage.until(
        "the subscription",
        () -> {
          consumer.subscribe(stage.name, "A || B");
          var known = stage.admin().examineConsumerConnectionInfo(stage.name).getSubscriptionTable();
          return known.get(stage.name).getSubString();
        },
        "A || B");
    for (int count = 0; count < 20; count++) {
      producer.send(new Message(stage.name, "B", new byte[1]), queue);
    }
    Stage.until("all", received::size, 21);
  }

  /** Needs version 4: a later producer asks for no route until it sends. */
  static void idleProducer(Stage stage) throws Exception {
    stage.topic(1);
    var first = transactional(stage, LocalTransactionState.UNKNOW);
    for (int count = 0; count < 5; count++) {
      first.sendMessageInTransaction(stage.message("open"), null);
    }
    first.shutdown();
    transactional(stage, LocalTransactionState.COMMIT_MESSAGE);
    Stage.until("commits", Stage.collect(stage.consumer(stage.name))::size, 5);
  }

  private static TransactionMQProducer transactional(Stage stage, LocalTransactionState state) throws Exception {
    var producer = new TransactionMQProducer(stage.name, Stage.HOOK);
    producer.setTransactionListener(
        new TransactionListener() {
          @Override
          public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
            return state;
          }

          @Override
          public LocalTransactionState checkLocalTransaction(MessageExt message) {
            return state;
          }
        });
    return stage.start(producer);
  }

  /** Needs version 5. */
  static void brokerRebalance(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    stage.producer().send(stage.message("poison"), queue);
    var consumer = stage.consumer(stage.name);
    Stage.call(consumer, "setClientRebalance", false);
    consumer.setMaxReconsumeTimes(1);
    List<Integer> attempts = new CopyOnWriteArrayList<>();
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) -> {
              attempts.add(messages.get(0).getReconsumeTimes());
              context.setDelayLevelWhenNextConsume(1);
              return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            });
    consumer.start();
    Stage.until("a dead letter", () -> stage.admin().examineTopicRouteInfo("%DLQ%" + stage.name) != null, true);
    Stage.check("attempts", new ArrayList<>(attempts), List.of(0, 1));
  }
}
