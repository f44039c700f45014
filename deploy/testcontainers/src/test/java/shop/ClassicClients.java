package shop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** Starts classic clients of one broker, and shuts them down. */
class ClassicClients implements AutoCloseable {
  private final String address;
  private final List<Runnable> shutdowns = new ArrayList<>();

  ClassicClients(RaftMQContainer broker) {
    address = broker.getAddress();
  }

  static Message message(String topic, String body) {
    return new Message(topic, body.getBytes(UTF_8));
  }

  <P extends DefaultMQProducer> P start(P producer) throws MQClientException {
    producer.setNamesrvAddr(address);
    producer.setSendMsgTimeout(10_000);
    producer.start();
    shutdowns.add(producer::shutdown);
    return producer;
  }

  Inbox consume(String topic) throws MQClientException {
    var inbox = new Inbox();
    var consumer = new DefaultMQPushConsumer(topic + "-readers");
    consumer.setNamesrvAddr(address);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.subscribe(topic, "*");
    consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
      messages.forEach(message -> inbox.add(new String(message.getBody(), UTF_8)));
      return ConsumeOrderlyStatus.SUCCESS;
    });

    consumer.start();
    shutdowns.add(consumer::shutdown);
    return inbox;
  }

  @Override
  public void close() {
    shutdowns.forEach(Runnable::run);
  }
}
