import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.common.message.MessageExt;

/** Pop consumption, which needs version 5. */
final class Popping {
  private Popping() {}

  /** Two members share one queue; a failed message comes again, and a compressed one intact. */
  static void pop(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    Tools.mqadmin(stage, "updateSubGroup -c DefaultCluster -g pop", "success");
    Tools.mqadmin(stage, "setConsumeMode -c DefaultCluster -t pop -g pop -m POP -q 0", "success");
    String large = "z".repeat(5000);
    var producer = stage.producer();
    for (String body : List.of("fails", "plain", large)) {
      producer.send(stage.message(body), queue);
    }
    List<String> seen = new CopyOnWriteArrayList<>();
    MessageListenerConcurrently listener =
        (messages, context) -> {
          MessageExt message = messages.get(0);
          String how = message.getProperty("POP_CK") == null ? " pulled " : " popped ";
          String delivery = Stage.body(message) + how + message.getReconsumeTimes();
          seen.add(delivery);
          return delivery.equals("fails popped 0")
              ? ConsumeConcurrentlyStatus.RECONSUME_LATER
              : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        };
    for (int member = 0; member < 2; member++) {
      var consumer = stage.consumer("pop");
      Stage.call(consumer, "setClientRebalance", false);
      // Longer than the scenario waits: only the listener's result can bring a message back.
      Stage.call(consumer, "setPopInvisibleTime", 300_000L);
      consumer.registerMessageListener(listener);
      consumer.start();
    }
    var expected = List.of("fails popped 0", "fails popped 1", "plain popped 0", large + " popped 0");
    Stage.until("deliveries", () -> seen.stream().sorted().toList(), expected);
    Stage.until(
        "acknowledged",
        () -> stage.admin().examineConsumeStats("pop").getOffsetTable().get(queue).getConsumerOffset(),
        3L);
  }
}
