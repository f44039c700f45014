import io.netty.channel.EventLoopGroup;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.common.sysflag.PullSysFlag;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.ResponseCode;
import org.apache.rocketmq.remoting.protocol.header.GetConsumerListByGroupRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.HeartbeatRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.QueryConsumerOffsetRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.UpdateConsumerOffsetRequestHeader;
import org.apache.rocketmq.remoting.protocol.heartbeat.ConsumeType;
import org.apache.rocketmq.remoting.protocol.heartbeat.ConsumerData;
import org.apache.rocketmq.remoting.protocol.heartbeat.HeartbeatData;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;
import org.apache.rocketmq.remoting.protocol.heartbeat.SubscriptionData;

/** The requests of a process that has a default push consumer for each of its topics. */
final class ConsumerProcess extends FrameClient {
  static final long SUSPEND_MS = 15_000;
  private static final long PULL_TIMEOUT_MS = 30_000;
  private static final long RETRY_MS = 3000;
  private static final long HEARTBEAT_MS = 30_000;
  private static final long REBALANCE_MS = 20_000;
  private static final long COMMIT_MS = 5000;

  private final List<String> topics;
  private final Consumer<byte[]> listener;
  private final List<Queue> queues = new ArrayList<>();
  private final HeartbeatData heartbeat = new HeartbeatData();
  private final long subVersion = System.currentTimeMillis();
  private boolean rebalancing;
  private boolean rebalanceAgain;

  ConsumerProcess(EventLoopGroup thread, Balancer balancer, List<String> topics, Consumer<byte[]> listener) {
    super(thread, balancer);
    this.topics = topics;
    this.listener = listener;
    heartbeat.setClientID("127.0.0.1@" + System.nanoTime());
    for (String topic : topics) {
      var subscription = new SubscriptionData(topic, SubscriptionData.SUB_ALL);
      subscription.setSubVersion(subVersion);
      var consumer = new ConsumerData();
      consumer.setGroupName(group(topic));
      consumer.setConsumeType(ConsumeType.CONSUME_PASSIVELY);
      consumer.setMessageModel(MessageModel.CLUSTERING);
      consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
      consumer.getSubscriptionDataSet().add(subscription);
      heartbeat.getConsumerDataSet().add(consumer);
    }
  }

  private static String group(String topic) {
    return "group-of-" + topic;
  }

  /** The start is delayed by `phase` of the ramp, and each timer by `phase` of its period. */
  void start(double phase, long rampMs) {
    after((long) (phase * rampMs), this::connection);
    every(rampMs, phase, HEARTBEAT_MS, () -> sendHeartbeat(() -> {}));
    every(rampMs, phase, REBALANCE_MS, () -> {
      // The first rebalance follows the first heartbeat.
      if (!queues.isEmpty()) {
        onMembersChanged();
      }
    });
    every(rampMs, phase, COMMIT_MS, () -> queues.forEach(Queue::commit));
  }

  private void every(long delayMs, double phase, long periodMs, Runnable task) {
    after(delayMs + (long) (phase * periodMs), () -> {
      every(0, 1, periodMs, task);
      task.run();
    });
  }

  @Override
  void onConnect() {
    sendHeartbeat(this::onMembersChanged);
  }

  private void sendHeartbeat(Runnable done) {
    call(it -> it.call(RequestCode.HEART_BEAT, new HeartbeatRequestHeader(), heartbeat.encode()),
        TIMEOUT_MS, RETRY_MS, response -> done.run());
  }

  @Override
  void onMembersChanged() {
    rebalanceAgain = rebalancing;
    if (!rebalancing) {
      rebalancing = true;
      rebalance(0);
    }
  }

  /** One request at a time, as on the client's rebalance thread. */
  private void rebalance(int index) {
    if (index == topics.size()) {
      rebalancing = false;
      if (rebalanceAgain) {
        onMembersChanged();
      }
      return;
    }
    var header = new GetConsumerListByGroupRequestHeader();
    header.setConsumerGroup(group(topics.get(index)));
    call(it -> it.call(RequestCode.GET_CONSUMER_LIST_BY_GROUP, header, null),
        TIMEOUT_MS, RETRY_MS, response -> addQueues(index));
  }

  private void addQueues(int index) {
    int id = queues.size() - index * Company.QUEUES;
    if (id >= Company.QUEUES) {
      rebalance(index + 1);
      return;
    }
    String topic = topics.get(index);
    var header = new QueryConsumerOffsetRequestHeader();
    header.setConsumerGroup(group(topic));
    header.setTopic(topic);
    header.setQueueId(id);
    call(it -> it.call(RequestCode.QUERY_CONSUMER_OFFSET, header, null), TIMEOUT_MS, RETRY_MS, response -> {
      boolean found = response.getCode() == ResponseCode.SUCCESS;
      var queue = new Queue(topic, id, found ? Long.parseLong(response.getExtFields().get("offset")) : 0);
      queues.add(queue);
      queue.pull();
      addQueues(index);
    });
  }

  private final class Queue {
    private final String topic;
    private final int id;
    private long offset;

    Queue(String topic, int id, long offset) {
      this.topic = topic;
      this.id = id;
      this.offset = offset;
    }

    void pull() {
      var header = FrameConnection.pullHeader(group(topic), topic, id, offset);
      header.setSysFlag(PullSysFlag.buildSysFlag(offset > 0, true, false, false));
      header.setSuspendTimeoutMillis(SUSPEND_MS);
      header.setSubVersion(subVersion);
      call(it -> it.call(RequestCode.PULL_MESSAGE, header, null), PULL_TIMEOUT_MS, RETRY_MS, response -> {
        if (response.getBody() != null) {
          MessageDecoder.decodes(ByteBuffer.wrap(response.getBody())).forEach(it -> listener.accept(it.getBody()));
        }
        offset = Long.parseLong(response.getExtFields().get("nextBeginOffset"));
        pull();
      });
    }

    void commit() {
      var header = new UpdateConsumerOffsetRequestHeader();
      header.setConsumerGroup(group(topic));
      header.setTopic(topic);
      header.setQueueId(id);
      header.setCommitOffset(offset);
      connection().oneWay(RequestCode.UPDATE_CONSUMER_OFFSET, header);
    }
  }
}
