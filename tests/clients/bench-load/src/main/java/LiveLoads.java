import java.util.ArrayList;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Classic sends to a new topic, while push consumers wait at its end. */
final class LiveLoads {
  private static final int GROUPS_PER_CLIENT = 5;
  /** Many consumer groups get this many threads each, in place of 20. */
  private static final int FEW_THREADS = 2;
  private static final byte[] PROBE = new byte[1];

  private record Pending(AtomicInteger groupsLeft, Consumer<Throwable> done) {}

  private LiveLoads() {}

  /** A message is in flight until all consumer groups have it. */
  static void tail(Round round) throws Exception {
    var command = round.command;
    int groups = command.number("groups", 1);
    var pending = new ConcurrentHashMap<Integer, Pending>();
    var sender = newSender(round);
    subscribe(round, sender, groups, message -> {
      var entry = pending.get(message.getFlag());
      if (entry.groupsLeft().decrementAndGet() == 0) {
        entry.done().accept(null);
      }
    });

    round.begin();
    round.end(round.pipelined(command.number("in_flight"), command.most(), command.seconds(), (number, done) -> {
      var message = sender.messages.make(number);
      message.setFlag(number);
      pending.put(number, new Pending(new AtomicInteger(groups), done));
      sender.sendAsync(number, message, error -> {
        if (error != null) {
          done.accept(error);
        }
      });
    }));
  }

  /** Measures from the first send to the last delivery, less the delay. */
  static void delayed(Round round) throws Exception {
    var delivered = new AtomicLong();
    var sender = newSender(round);
    subscribe(round, sender, 1, _ -> delivered.incrementAndGet());

    round.begin();
    int count = sender.send(round.command.most(), round.command.seconds());
    double sendSeconds = round.elapsed();
    Wait.forCount("deliveries", Wait.POLL_MS, count, delivered::get);
    round.end(count, Math.max(sendSeconds, round.elapsed() - Messages.DELAY_SECONDS));
  }

  static void request(Round round) throws Exception {
    var sender = newSender(round);
    var replier = new Sender(round, round.command, sender.messages.topics.getFirst());
    subscribe(round, sender, 1, message -> {
      try {
        replier.producer(0).send(MessageUtil.createReplyMessage(message, replier.messages.body));
      } catch (Exception error) {
        round.fail(error);
      }
    });

    round.measureCalls(number -> sender.producer(0).request(sender.messages.make(number), Wait.TIMEOUT_MS));
  }

  private static Sender newSender(Round round) throws Exception {
    return new Sender(round, round.command, Round.newName("topic"));
  }

  /** Starts the consumer groups, and waits until each has received a probe from every queue. */
  private static void subscribe(Round round, Sender sender, int groups, Consumer<MessageExt> listener)
      throws Exception {
    String topic = sender.messages.topics.getFirst();
    var addresses = round.command.list("classic");
    var probes = new AtomicLong();
    var controls = new ArrayList<PullControl>();

    for (int group = 0; group < groups; group++) {
      int client = group / GROUPS_PER_CLIENT;
      String address = addresses.get(client % addresses.size());
      var consumer = new ClassicConsumer(round, address, Round.newName("group"), topic);
      consumer.client.setInstanceName(topic + "-" + client);
      if (groups > 1) {
        consumer.client.setConsumeThreadMin(FEW_THREADS);
      }
      consumer.listen(message -> {
        if (message.getBody().length == PROBE.length) {
          probes.incrementAndGet();
        } else {
          listener.accept(message);
        }
      });

      controls.add(consumer.start());
      consumer.awaitQueues(topic, round.command.queues());
    }

    controls.forEach(PullControl::release);
    sender.sendToEachQueue(new Message(topic, PROBE));
    Wait.forCount("probes", Wait.POLL_MS, (long) groups * round.command.queues(), probes::get);
  }
}
