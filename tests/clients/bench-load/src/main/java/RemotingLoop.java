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
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.constant.PermName;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** The benchmark loads over the classic client. The property rocketmq.namesrv.addr names the cluster. */
final class RemotingLoop extends Loop {
  private static final int PULL_MESSAGES = 256;
  private static final int CONSUME_THREADS = 4;
  private static final int TIMEOUT_MS = 20_000;

  private final DefaultMQProducer producer = new DefaultMQProducer("bench");
  private final DefaultMQAdminExt admin = new DefaultMQAdminExt(TIMEOUT_MS);
  private int groups;

  public static void main(String[] none) throws Exception {
    var loop = new RemotingLoop();
    loop.producer.setSendMsgTimeout(TIMEOUT_MS);
    loop.producer.start();
    loop.admin.start();
    loop.serve();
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
  AutoCloseable consume(String topic, boolean ack, IntConsumer received) throws Exception {
    var consumer = new DefaultMQPushConsumer("push-" + groups++);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.subscribe(topic, "*");
    consumer.setPullBatchSize(PULL_MESSAGES);
    consumer.setConsumeMessageBatchMaxSize(PULL_MESSAGES);
    consumer.setConsumeThreadMin(CONSUME_THREADS);
    consumer.setConsumeThreadMax(CONSUME_THREADS);
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      received.accept(messages.size());
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    consumer.start();
    return consumer::shutdown;
  }

  @Override
  void createTopic(String topic) throws Exception {
    var brokers = admin.examineBrokerClusterInfo().getBrokerAddrTable().get("broker-a").getBrokerAddrs();
    if (brokers.size() < REPLICAS || !brokers.containsKey(0L)) {
      throw new IllegalStateException("only these brokers are up: " + brokers);
    }
    int permission = PermName.PERM_READ | PermName.PERM_WRITE;
    admin.createAndUpdateTopicConfig(brokers.get(0L), new TopicConfig(topic, QUEUES, QUEUES, permission));
    // RocketMQ refuses sends until a slave is in sync.
    SendStatus status = producer.send(new Message(topic, new byte[1])).getSendStatus();
    if (status != SendStatus.SEND_OK) {
      throw new IllegalStateException(status.name());
    }
  }
}
