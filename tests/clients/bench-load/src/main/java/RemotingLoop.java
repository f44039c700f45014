import java.util.ArrayList;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** The benchmark loads over the classic client. The address is the NameServer's. */
final class RemotingLoop extends Loop {
  private static final int PULL_MESSAGES = 256;
  private static final int PULL_BYTES = 1 << 20;
  private static final int CONSUME_THREADS = 4;
  private static final int TIMEOUT_MS = 20_000;
  /** A starting consumer can skip the heartbeat with its subscription, and stalls until the next. */
  private static final int HEARTBEAT_MS = 1000;

  private final DefaultMQProducer producer = new DefaultMQProducer("bench");
  private final RemotingAdmin admin;

  private RemotingLoop(String nameServer) throws Exception {
    admin = new RemotingAdmin(nameServer);
    producer.setNamesrvAddr(nameServer);
    producer.setSendMsgTimeout(TIMEOUT_MS);
    producer.start();
  }

  public static void main(String[] none) throws Exception {
    serve(RemotingLoop::new);
  }

  @Override
  void send(String topic, byte[] body, int count, Consumer<Throwable> done) throws Exception {
    var callback = new SendCallback() {
      @Override
      public void onSuccess(SendResult result) {
        SendStatus status = result.getSendStatus();
        done.accept(status == SendStatus.SEND_OK ? null : new IllegalStateException(status.name()));
      }

      @Override
      public void onException(Throwable error) {
        done.accept(error);
      }
    };
    if (count == 1) {
      producer.send(new Message(topic, body), callback);
      return;
    }
    var batch = new ArrayList<Message>();
    for (int i = 0; i < count; i++) {
      batch.add(new Message(topic, body));
    }
    producer.send(batch, callback);
  }

  /** The push consumer pulls by offset, also where the other clients acknowledge each message. */
  @Override
  AutoCloseable consume(Command command, IntConsumer received) throws Exception {
    var consumer = new DefaultMQPushConsumer(newGroup());
    consumer.setNamesrvAddr(producer.getNamesrvAddr());
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.subscribe(command.topic(), "*");
    consumer.setHeartbeatBrokerInterval(HEARTBEAT_MS);
    if (!command.kind().equals("pull-default")) {
      consumer.setPullBatchSize(PULL_MESSAGES);
      consumer.setPullBatchSizeInBytes(PULL_BYTES);
      consumer.setConsumeMessageBatchMaxSize(PULL_MESSAGES);
      consumer.setConsumeThreadMin(CONSUME_THREADS);
      consumer.setConsumeThreadMax(CONSUME_THREADS);
    }
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      received.accept(messages.size());
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    consumer.start();
    return consumer::shutdown;
  }

  @Override
  void checkHealth() throws Exception {
    admin.leader();
  }

  @Override
  void disconnect() throws Exception {
    producer.shutdown();
    admin.close();
  }

  @Override
  void createTopic(String topic, int queues) throws Exception {
    admin.createTopic(topic, queues);
    // RocketMQ refuses sends until a slave is in sync.
    sendSync(topic, new byte[1]);
  }

  @Override
  void sendSync(String topic, byte[] body) throws Exception {
    SendStatus status = producer.send(new Message(topic, body)).getSendStatus();
    if (status != SendStatus.SEND_OK) {
      throw new IllegalStateException(status.name());
    }
  }
}
