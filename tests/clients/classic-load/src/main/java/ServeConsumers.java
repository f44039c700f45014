import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** The kinds of consumer that {@link Serve} starts. */
final class ServeConsumers {
  private static final int POLL_MS = 1000;
  private static final int DISCOVERY_MS = 10_000;
  private static final int JOB_INTERVAL_MS = 10_000;
  private static final int STOP_TIMEOUT_SECONDS = 30;
  private static final int PULL_SIZE = 32;
  private static final int MAX_PULLS = 200;
  /** The application's own store: for each consumer group, the next offset in each queue. */
  private static final Map<String, Map<MessageQueue, Long>> CHECKPOINTS = new ConcurrentHashMap<>();

  interface Running {
    void stop() throws Exception;
  }

  private final ServeCommand command;
  private final String group;
  private final Map<MessageQueue, Long> checkpoints;
  private volatile boolean stopping;

  private ServeConsumers(ServeCommand command) {
    this.command = command;
    group = command.text("group");
    checkpoints = CHECKPOINTS.computeIfAbsent(group, unused -> new ConcurrentHashMap<>());
  }

  static Running start(ServeCommand command) throws Exception {
    var consumers = new ServeConsumers(command);
    return switch (command.text("do")) {
      case "push" -> consumers.push();
      case "lite" -> consumers.lite();
      case "assign" -> consumers.assign();
      case "job" -> consumers.repeat(JOB_INTERVAL_MS, consumers::job, () -> {});
      default -> throw new IllegalArgumentException("unknown command " + command);
    };
  }

  private Running push() throws Exception {
    var consumer = command.configure(new DefaultMQPushConsumer(group));
    if (command.flag("broadcasting")) {
      broadcast(consumer);
    }
    for (var subscription : command.subscriptions().entrySet()) {
      consumer.subscribe(subscription.getKey(), subscription.getValue());
    }

    MessageListenerOrderly orderly = (messages, context) ->
        handle(messages) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT;
    MessageListenerConcurrently concurrent = (messages, context) ->
        handle(messages) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER;
    if (command.flag("orderly")) {
      consumer.registerMessageListener(orderly);
    } else {
      consumer.registerMessageListener(concurrent);
    }

    consumer.start();
    return consumer::shutdown;
  }

  /** MessageModel is in another package in each version, so it cannot be imported. */
  private static void broadcast(DefaultMQPushConsumer consumer) {
    consumer.setMessageModel(Enum.valueOf(consumer.getMessageModel().getDeclaringClass(), "BROADCASTING"));
  }

  /** A push consumer's batch has one message by default. */
  private boolean handle(List<MessageExt> messages) {
    try {
      Thread.sleep(command.number("work_ms"));
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
      return false;
    }

    MessageExt message = messages.get(0);
    boolean rejected = message.getTags().equals(command.text("fail_tag"));
    command.reportMessage("received", message, rejected);
    return !rejected;
  }

  private Running lite() throws Exception {
    var consumer = command.configure(new DefaultLitePullConsumer(group));
    consumer.setAutoCommit(!command.flag("never_commits"));
    consumer.subscribe(command.text("topic"), command.text("filter"));
    consumer.start();
    return repeat(1, () -> poll(consumer), consumer::shutdown);
  }

  /** Commits nothing. It starts each queue at its checkpoint, and finds new queues by itself. */
  private Running assign() throws Exception {
    String topic = command.text("topic");
    var consumer = command.configure(new DefaultLitePullConsumer(group));
    consumer.setAutoCommit(false);
    consumer.setSubExpressionForAssign(topic, command.text("filter"));
    consumer.start();

    var assigned = new HashSet<MessageQueue>();
    Callable<Void> round = () -> {
      long end = System.currentTimeMillis() + (assigned.isEmpty() ? 0 : DISCOVERY_MS);
      while (System.currentTimeMillis() < end && !stopping) {
        poll(consumer);
      }

      var queues = consumer.fetchMessageQueues(topic);
      if (!assigned.containsAll(queues)) {
        consumer.assign(queues);
        for (var queue : queues) {
          if (!assigned.contains(queue)) {
            consumer.seek(queue, checkpoints.getOrDefault(queue, 0L));
            assigned.add(queue);
          }
        }
      }
      return null;
    };
    return repeat(1, round, consumer::shutdown);
  }

  private Void poll(DefaultLitePullConsumer consumer) {
    for (MessageExt message : consumer.poll(POLL_MS)) {
      command.reportMessage("received", message, false);
      var queue = new MessageQueue(message.getTopic(), message.getBrokerName(), message.getQueueId());
      checkpoints.put(queue, message.getQueueOffset() + 1);
    }
    return null;
  }

  /** One run of a scheduled job: a new client reads each queue from its checkpoint to its end. */
  @SuppressWarnings("deprecation")
  private Void job() throws Exception {
    var consumer = command.configure(new org.apache.rocketmq.client.consumer.DefaultMQPullConsumer(group));
    consumer.start();
    try {
      for (var queue : consumer.fetchSubscribeMessageQueues(command.text("topic"))) {
        for (int pull = 0; pull < MAX_PULLS; pull++) {
          var result = consumer.pull(queue, command.text("filter"), checkpoints.getOrDefault(queue, 0L), PULL_SIZE);
          if (result.getPullStatus() == PullStatus.FOUND) {
            result.getMsgFoundList().forEach(message -> command.reportMessage("received", message, false));
          }
          checkpoints.put(queue, result.getNextBeginOffset());
          if (result.getNextBeginOffset() >= result.getMaxOffset()) {
            break;
          }
        }
      }
    } finally {
      consumer.shutdown();
    }
    return null;
  }

  /** Runs `round` until the consumer is stopped, and reports its exceptions. */
  private Running repeat(int intervalMs, Callable<Void> round, Runnable shutdown) {
    Runnable reporting = () -> {
      try {
        round.call();
      } catch (Exception error) {
        command.reportFailure(error);
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(POLL_MS));
      }
    };
    var thread = Executors.newSingleThreadScheduledExecutor();
    thread.scheduleWithFixedDelay(reporting, 0, intervalMs, TimeUnit.MILLISECONDS);

    return () -> {
      stopping = true;
      thread.shutdown();
      thread.awaitTermination(STOP_TIMEOUT_SECONDS, TimeUnit.SECONDS);
      shutdown.run();
    };
  }
}
