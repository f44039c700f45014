import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueByConfig;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * The benchmark loads over the classic client. The address is the NameServer's. If more addresses
 * follow it after commas, each gets a producer and a consumer of its own.
 */
final class RemotingLoop extends Loop {
  private static final int PULL_MESSAGES = 256;
  private static final int PULL_BYTES = 1 << 20;
  private static final int CONSUME_THREADS = 4;
  private static final int TIMEOUT_MS = 20_000;
  /** A starting consumer can skip the heartbeat with its subscription, and stalls until the next. */
  private static final int HEARTBEAT_MS = 1000;
  /**
   * RocketMQ adds these to single messages but not to batches, and RaftMQ to all. With them, a
   * backlog that is written in batches gives the consumers of both the records of single sends.
   */
  private static final Map<String, String> BROKER_PROPERTIES =
      Map.of("CLUSTER", "DefaultCluster", "MSG_REGION", "DefaultRegion", "TRACE_ON", "true");

  private final List<DefaultMQProducer> producers = new ArrayList<>();
  private final AtomicInteger sends = new AtomicInteger();
  /** As in an application, a thread that blocks always uses the same producer. */
  private final ThreadLocal<DefaultMQProducer> ownProducer = ThreadLocal.withInitial(this::nextProducer);
  /** When the current load's consumer first got its queues, and its first message; 0 until then. */
  private final AtomicLong assigned = new AtomicLong();
  private final AtomicLong firstMessage = new AtomicLong();
  private final RemotingAdmin admin;
  private volatile boolean isKeyed;

  private RemotingLoop(String address) throws Exception {
    var nodes = List.of(address.split(","));
    admin = new RemotingAdmin(nodes.get(0));
    for (String node : nodes.size() == 1 ? nodes : nodes.subList(1, nodes.size())) {
      var producer = new DefaultMQProducer("bench", Users.load());
      producer.setNamesrvAddr(node);
      producer.setSendMsgTimeout(TIMEOUT_MS);
      producer.start();
      producers.add(producer);
    }
  }

  private DefaultMQProducer nextProducer() {
    return producers.get(Math.floorMod(sends.getAndIncrement(), producers.size()));
  }

  public static void main(String[] none) throws Exception {
    serve(RemotingLoop::new);
  }

  @Override
  String run(Command command) throws Exception {
    assigned.set(0);
    firstMessage.set(0);
    isKeyed = command.kind().equals("sync-keyed");
    String result = super.run(command);
    return assigned.get() == 0 ? result : result + ",\"first_seconds\":" + (firstMessage.get() - assigned.get()) / 1e9;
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
      nextProducer().send(new Message(topic, body), callback);
      return;
    }
    var batch = new ArrayList<Message>();
    for (int i = 0; i < count; i++) {
      var message = new Message(topic, body);
      message.getProperties().putAll(BROKER_PROPERTIES);
      batch.add(message);
    }
    nextProducer().send(batch, callback);
  }

  /** The push consumer pulls by offset, also where the other clients acknowledge each message. */
  @Override
  AutoCloseable consume(Command command, IntConsumer received) throws Exception {
    String group = newGroup();
    var consumers = new ArrayList<DefaultMQPushConsumer>();
    var joined = producers.stream().map(producer -> new CompletableFuture<Void>()).toList();
    var allJoined = CompletableFuture.allOf(joined.toArray(CompletableFuture<?>[]::new));
    for (var member : joined) {
      var consumer = newConsumer(command, group, consumers.size());
      consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
        // No member may drain its queues while the others still start.
        if (!allJoined.isDone()) {
          firstMessage.compareAndSet(0, System.nanoTime());
          member.complete(null);
          allJoined.join();
        }
        received.accept(messages.size());
        return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
      });
      consumer.start();
      consumers.add(consumer);
    }
    return () -> {
      allJoined.complete(null);
      consumers.forEach(DefaultMQPushConsumer::shutdown);
    };
  }

  private DefaultMQPushConsumer newConsumer(Command command, String group, int member) throws Exception {
    var consumer = new DefaultMQPushConsumer(group, Users.load());
    consumer.setNamesrvAddr(producers.get(member).getNamesrvAddr());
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
    if (producers.size() > 1) {
      // Fixed shares: a rebalance would deliver messages twice.
      var share = new AllocateMessageQueueByConfig();
      share.setMessageQueueList(IntStream.range(0, QUEUES).filter(queue -> queue % producers.size() == member)
          .mapToObj(queue -> new MessageQueue(command.topic(), "broker-a", queue)).toList());
      consumer.setAllocateMessageQueueStrategy(share);
    } else {
      consumer.setAllocateMessageQueueStrategy(new AllocateMessageQueueAveragely() {
        @Override
        public List<MessageQueue> allocate(String name, String id, List<MessageQueue> queues, List<String> ids) {
          assigned.compareAndSet(0, System.nanoTime());
          return super.allocate(name, id, queues, ids);
        }
      });
    }
    return consumer;
  }

  @Override
  void checkHealth() throws Exception {
    admin.leader();
  }

  @Override
  void disconnect() throws Exception {
    producers.forEach(DefaultMQProducer::shutdown);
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
    var message = new Message(topic, body);
    if (isKeyed) {
      message.getProperties().put(MessageConst.PROPERTY_SHARDING_KEY, Thread.currentThread().getName());
    }
    SendStatus status = ownProducer.get().send(message).getSendStatus();
    if (status != SendStatus.SEND_OK) {
      throw new IllegalStateException(status.name());
    }
  }
}
