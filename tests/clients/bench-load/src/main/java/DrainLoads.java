import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.LongSupplier;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.common.MixAll;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.common.message.MessageRequestMode;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;

/** Classic consumers that read a backlog. With `cold`, they read it at most once. */
final class DrainLoads {
  private static final int POP_SHARED_QUEUES = 8;
  private static final int LITE_POLL_MS = 100;
  /** One message in this many fails its first delivery. */
  private static final int FAILURE_INTERVAL = 10;

  private DrainLoads() {}

  /** Runs one consumer group of push consumers. Under a filter, the scanned messages count. */
  static void drain(Round round) throws Exception {
    var command = round.command;
    long stored = SendLoads.ensureBacklog(round);
    var consumed = new AtomicLong();
    var controls = startGroup(round, consumed);

    boolean isFiltered = command.has("tag") || command.has("sql");
    LongSupplier scanned = () -> controls.stream().mapToLong(control -> control.scanned.get()).sum();
    long most = command.has("cold") ? stored * command.number("broadcast", 1) : Long.MAX_VALUE;
    measure(round, controls, isFiltered ? scanned : consumed::get, most);

    Wait.until("a delivery", Wait.POLL_MS, () -> consumed.get() > 0);
  }

  private static List<PullControl> startGroup(Round round, AtomicLong consumed) throws Exception {
    var command = round.command;
    var addresses = command.list("classic");
    var ends = RemotingAdmin.of(round).ends(command.topic());
    String group = command.text("group", Round.newName("group"));
    int members = command.number("broadcast", addresses.size());

    var controls = new ArrayList<PullControl>();
    for (int member = 0; member < members; member++) {
      var consumer = new ClassicConsumer(round, addresses.get(member % addresses.size()), group, command.topic());
      configure(consumer, command, consumed);
      consumer.takeShare(member, members);
      var control = consumer.start();
      controls.add(control);

      int share = command.has("broadcast") ? command.queues() : Math.ceilDiv(command.queues() - member, members);
      consumer.awaitQueues(command.topic(), share);
      if (!command.has("cold")) {
        control.rewindAt(ends, consumer.offsets());
      }
    }
    return controls;
  }

  private static void configure(ClassicConsumer consumer, Command command, AtomicLong consumed) throws Exception {
    if (command.has("orderly")) {
      consumer.client.registerMessageListener((MessageListenerOrderly) (messages, _) -> {
        consumed.addAndGet(messages.size());
        return ConsumeOrderlyStatus.SUCCESS;
      });
    } else {
      consumer.listen(_ -> consumed.incrementAndGet());
    }

    if (command.has("broadcast")) {
      consumer.client.setMessageModel(MessageModel.BROADCASTING);
    }
    if (command.has("tag")) {
      consumer.client.subscribe(command.topic(), MessageSelector.byTag(command.text("tag")));
    }
    if (command.has("sql")) {
      consumer.client.subscribe(command.topic(), MessageSelector.bySql(command.text("sql")));
    }
  }

  /** Releases the pulls, and measures until the time is over or the count has reached `most`. */
  private static void measure(Round round, List<PullControl> controls, LongSupplier count, long most)
      throws Exception {
    round.begin();
    controls.forEach(PullControl::release);

    Wait.until("the first messages", Wait.POLL_MS, () -> count.getAsLong() > 0);
    while (count.getAsLong() < most && round.secondsLeft() > 0) {
      Thread.sleep(Wait.POLL_MS);
    }
    round.end(count.getAsLong());
  }

  /** A message counts when its ack has succeeded. The last tenth is left, because some queues are empty by then. */
  static void pop(Round round) throws Exception {
    String topic = round.command.topic();
    long stored = SendLoads.ensureBacklog(round);
    var admin = RemotingAdmin.of(round);
    String group = admin.createGroup(Round.newName("group"), false);
    admin.client.setMessageRequestMode(
        admin.leader(), topic, group, MessageRequestMode.POP, POP_SHARED_QUEUES, Wait.TIMEOUT_MS);

    var consumer = new ClassicConsumer(round, round.command.list("classic").getFirst(), group, topic);
    consumer.client.setClientRebalance(false);
    consumer.listen(_ -> {});
    var control = consumer.start();
    consumer.awaitQueues(topic, round.command.queues());

    measure(round, List.of(control), consumer.acks::get, stored * 9 / 10);
  }

  /** Reads the backlog once. The delay of the last retries does not count for the rate. */
  static void retry(Round round) throws Exception {
    String topic = round.command.topic();
    String group = Round.newName("group");
    long stored = SendLoads.ensureBacklog(round);

    var consumed = new AtomicLong();
    var consumer = new ClassicConsumer(round, round.command.list("classic").getFirst(), group, topic);
    consumer.client.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      var message = messages.getFirst();
      if (message.getReconsumeTimes() == 0 && message.getQueueOffset() % FAILURE_INTERVAL == 0) {
        context.setDelayLevelWhenNextConsume(1);
        return ConsumeConcurrentlyStatus.RECONSUME_LATER;
      }
      consumed.incrementAndGet();
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    var control = consumer.start();
    consumer.awaitQueues(topic, round.command.queues());
    consumer.awaitQueues(MixAll.getRetryTopic(group), 1);

    round.begin();
    control.release();
    Wait.forCount("deliveries and retries", Wait.POLL_MS, stored, consumed::get);
    round.end(stored, round.elapsed() - Messages.DELAY_SECONDS);
  }

  /** The consumer is assigned all queues, and seeks to the start of each one that it has read. */
  static void litePull(Round round) throws Exception {
    var command = round.command;
    long stored = SendLoads.ensureBacklog(round);
    var ends = RemotingAdmin.of(round).ends(command.topic());

    var consumer = new DefaultLitePullConsumer(Round.newName("group"), Users.load());
    consumer.setNamesrvAddr(command.list("classic").getFirst());
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.start();
    round.closeAtEnd(consumer::shutdown);
    consumer.fetchMessageQueues(command.topic());

    round.begin();
    consumer.assign(ends.keySet());
    long most = command.has("cold") ? stored : Long.MAX_VALUE;
    long count = 0;
    while (count < most && round.secondsLeft() > 0) {
      var messages = consumer.poll(LITE_POLL_MS);
      count += messages.size();
      if (messages.isEmpty() || command.has("cold")) {
        continue;
      }

      var last = messages.getLast();
      var queue = new MessageQueue(command.topic(), RemotingAdmin.BROKER, last.getQueueId());
      if (last.getQueueOffset() + 1 == ends.get(queue)) {
        consumer.seek(queue, 0);
      }
    }
    round.end(count);
  }

  /** An unchanged consumer reads `most` messages, for tests/bench/tier.py. The clock starts at the first one. */
  static void replay(Round round) throws Exception {
    var command = round.command;
    var assigned = new AtomicLong();
    var consumed = new AtomicLong();
    String address = command.list("classic").getFirst();
    var consumer = new ClassicConsumer(round, address, Round.newName("group"), command.topic());
    consumer.listen(_ -> consumed.incrementAndGet());
    consumer.client.setAllocateMessageQueueStrategy(new AllocateMessageQueueAveragely() {
      @Override
      public List<MessageQueue> allocate(String group, String id, List<MessageQueue> queues, List<String> ids) {
        assigned.compareAndSet(0, System.nanoTime());
        return super.allocate(group, id, queues, ids);
      }
    });
    consumer.start().release();

    Wait.until("the first message", Wait.POLL_MS, () -> consumed.get() > 0);
    round.report("first_seconds", (System.nanoTime() - assigned.get()) / 1e9);

    round.begin();
    long first = consumed.get();
    while (consumed.get() < command.most() && round.secondsLeft() > 0) {
      Thread.sleep(Wait.POLL_MS);
    }
    round.end(consumed.get() - first);
  }
}
