import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.consumer.store.OffsetStore;
import org.apache.rocketmq.client.impl.MQClientManager;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.ResponseCode;

/** A classic push consumer that reads a topic from its start, once its {@link PullControl} is released. */
@SuppressWarnings("deprecation")
final class ClassicConsumer implements RPCHook {
  /** A starting consumer can skip the heartbeat with its subscription, and stalls until the next. */
  private static final int HEARTBEAT_MS = 1000;

  /** A load may change its settings before {@link #start}. */
  final DefaultMQPushConsumer client;
  /** The number of successful acks, in POP mode. */
  final AtomicLong acks = new AtomicLong();
  private final Round round;
  private final RPCHook signer = Users.load();
  private MQClientInstance instance;

  ClassicConsumer(Round round, String address, String group, String topic) throws Exception {
    this.round = round;
    client = new DefaultMQPushConsumer(group, this);
    client.setNamesrvAddr(address);
    client.setInstanceName(Round.newName("consumer"));
    client.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    client.setHeartbeatBrokerInterval(HEARTBEAT_MS);
    client.setMqClientApiTimeout(Wait.TIMEOUT_MS);
    client.subscribe(topic, "*");
  }

  void listen(Consumer<MessageExt> listener) {
    client.registerMessageListener((MessageListenerConcurrently) (messages, _) -> {
      messages.forEach(listener);
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
  }

  /** Fixes this member's queues, because a rebalance would deliver messages twice. */
  void takeShare(int member, int members) {
    client.setAllocateMessageQueueStrategy(new AllocateMessageQueueAveragely() {
      @Override
      public List<MessageQueue> allocate(String group, String id, List<MessageQueue> queues, List<String> ids) {
        return queues.stream().filter(queue -> queue.getQueueId() % members == member).toList();
      }
    });
  }

  PullControl start() throws Exception {
    instance = MQClientManager.getInstance().getOrCreateMQClientInstance(client, this);
    var control = PullControl.of(instance);

    client.start();
    round.closeAtEnd(client::shutdown);
    return control;
  }

  OffsetStore offsets() {
    return client.getDefaultMQPushConsumerImpl().getOffsetStore();
  }

  /** Rebalances at once, where the client would wait a second. In POP mode, one assignment covers all queues. */
  void awaitQueues(String topic, int count) throws Exception {
    var rebalance = client.getDefaultMQPushConsumerImpl().getRebalanceImpl();
    Wait.until("the queues of " + topic, Wait.REQUEST_POLL_MS, () -> {
      instance.updateTopicRouteInfoFromNameServer(topic);
      client.getDefaultMQPushConsumerImpl().doRebalance();

      var queues = rebalance.getProcessQueueTable().keySet().stream().filter(queue -> queue.getTopic().equals(topic));
      return queues.count() >= count || !rebalance.getPopProcessQueueTable().isEmpty();
    });

    // A rebalance raises the version of the subscription, and a broker refuses pulls until it knows that.
    Wait.until("a heartbeat", Wait.REQUEST_POLL_MS, instance::sendHeartbeatToAllBrokerWithLock);
  }

  @Override
  public void doBeforeRequest(String address, RemotingCommand request) {
    if (signer != null) {
      signer.doBeforeRequest(address, request);
    }
  }

  @Override
  public void doAfterResponse(String address, RemotingCommand request, RemotingCommand response) {
    boolean isAck = request.getCode() == RequestCode.ACK_MESSAGE;
    if (isAck && response != null && response.getCode() == ResponseCode.SUCCESS) {
      acks.incrementAndGet();
    }
  }
}
