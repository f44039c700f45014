import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.TopicConfig;

/** Scenarios of how clients find NameServers and name resources. */
@SuppressWarnings("deprecation") // setNamespace is the one that changes names.
final class Addressing {
  private Addressing() {}

  /** One message there and back. */
  static void discovery(Stage stage) throws Exception {
    stage.topic(1);
    String id = stage.producer().send(stage.message("found")).getMsgId();
    var received = Stage.collect(stage.consumer(stage.name));
    Stage.until("the message", () -> received.stream().anyMatch(it -> it.getMsgId().equals(id)), true);
  }

  /** Two namespaces use the same topic and group names. Each message is retried once. */
  static void namespaces(Stage stage) throws Exception {
    Map<String, List<String>> seen =
        Map.of("red", new CopyOnWriteArrayList<>(), "blue", new CopyOnWriteArrayList<>());
    for (String namespace : seen.keySet()) {
      String topic = namespace + "%" + stage.name;
      stage.admin().createAndUpdateTopicConfig(stage.master(), new TopicConfig(topic, 1, 1, 6));
      Stage.until("a route", () -> stage.admin().examineTopicRouteInfo(topic) != null, true);
      var producer = new DefaultMQProducer(stage.name, Stage.HOOK);
      producer.setNamespace(namespace);
      stage.start(producer).send(stage.message(namespace));

      var consumer = new DefaultMQPushConsumer(stage.name, Stage.HOOK, new AllocateMessageQueueAveragely());
      consumer.setNamespace(namespace);
      consumer.setPollNameServerInterval(1000);
      stage.configure(consumer, consumer::shutdown).subscribe(stage.name, "*");
      consumer.registerMessageListener(
          (MessageListenerConcurrently)
              (messages, context) -> {
                var message = messages.get(0);
                seen.get(namespace).add(message.getTopic() + " " + Stage.body(message));
                context.setDelayLevelWhenNextConsume(1);
                return message.getReconsumeTimes() == 0
                    ? ConsumeConcurrentlyStatus.RECONSUME_LATER
                    : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
              });
      consumer.start();
    }
    for (String namespace : seen.keySet()) {
      String own = stage.name + " " + namespace;
      Stage.until(namespace, () -> seen.get(namespace), List.of(own, own));
      String full = namespace + "%" + stage.name;
      Stage.until("groups", () -> List.copyOf(stage.admin().queryTopicConsumeByWho(full).getGroupList()), List.of(full));
    }
  }
}
