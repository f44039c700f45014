import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.consumer.store.OffsetStore;
import org.apache.rocketmq.client.impl.consumer.PopRequest;
import org.apache.rocketmq.client.impl.consumer.PullMessageService;
import org.apache.rocketmq.client.impl.consumer.PullRequest;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * Schedules the pulls of one classic client, in place of its own service.
 *
 * <p>It holds all pulls until {@link #release}, so that a consumer's start is not measured. It can
 * also rewind each queue that has been consumed, so that a small backlog lasts for a whole round.
 */
final class PullControl extends PullMessageService {
  private static final int REWIND_RETRY_MS = 1;

  /** The number of offsets that the pulls have passed, with those that a filter left out. */
  final AtomicLong scanned = new AtomicLong();
  private final Map<MessageQueue, Long> positions = new ConcurrentHashMap<>();
  private final List<Runnable> held = new ArrayList<>();
  private volatile boolean isReleased;
  private volatile Map<MessageQueue, Long> ends = Map.of();
  private volatile OffsetStore offsets;

  private PullControl(MQClientInstance instance) {
    super(instance);
  }

  /** The first call for a client must come before its start. The client has no public hook for this. */
  static PullControl of(MQClientInstance instance) throws ReflectiveOperationException {
    if (instance.getPullMessageService() instanceof PullControl installed) {
      return installed;
    }

    var control = new PullControl(instance);
    var field = MQClientInstance.class.getDeclaredField("pullMessageService");
    field.setAccessible(true);
    field.set(instance, control);
    return control;
  }

  void rewindAt(Map<MessageQueue, Long> queueEnds, OffsetStore consumerOffsets) {
    offsets = consumerOffsets;
    ends = queueEnds;
  }

  synchronized void release() {
    isReleased = true;
    held.forEach(Runnable::run);
    held.clear();
  }

  private synchronized void runWhenReleased(Runnable pull) {
    if (isReleased) {
      pull.run();
    } else {
      held.add(pull);
    }
  }

  /** The client delays the first pull of each queue by half a second, which is left out. */
  @Override
  public void executePullRequestLater(PullRequest request, long delayMs) {
    if (isReleased) {
      super.executePullRequestLater(request, delayMs);
    } else {
      runWhenReleased(() -> executePullRequestImmediately(request));
    }
  }

  @Override
  public void executePopPullRequestLater(PopRequest request, long delayMs) {
    if (isReleased) {
      super.executePopPullRequestLater(request, delayMs);
    } else {
      runWhenReleased(() -> executePopPullRequestImmediately(request));
    }
  }

  @Override
  public void executePullRequestImmediately(PullRequest request) {
    MessageQueue queue = request.getMessageQueue();
    long offset = request.getNextOffset();
    Long previous = positions.put(queue, offset);
    scanned.addAndGet(previous == null ? offset : offset - previous);

    if (offset > 0 && offset >= ends.getOrDefault(queue, Long.MAX_VALUE)) {
      // The client's flow control would mistake messages of two passes for a stuck queue.
      if (request.getProcessQueue().getMsgCount().get() > 0) {
        super.executePullRequestLater(request, REWIND_RETRY_MS);
        return;
      }

      request.setNextOffset(0);
      positions.put(queue, 0L);
      offsets.updateOffset(queue, 0, false);
    }
    super.executePullRequestImmediately(request);
  }
}
