import java.util.Map;

/** Classic sends without a consumer: measured ones, and those that write a backlog. */
final class SendLoads {
  private static final Command PROBE = new Command(Map.of("how", "sync", "in_flight", "1"));
  private static final int PROBES = 8;
  private static final Command PADDING = new Command(Map.of("size", "1048576", "in_flight", "4"));
  /** RaftMQ keeps the last 16 MiB of its log in its own memory. */
  private static final int PADDING_MESSAGES = 17;

  private SendLoads() {}

  /** Fails until the cluster takes sends. RocketMQ refuses them until a slave is in sync. */
  static void probe(Round round) throws Exception {
    var admin = RemotingAdmin.of(round);
    admin.checkHealth();
    if (Users.ENABLED) {
      admin.permitLoads();
    }

    new Sender(round, PROBE, "topic-probe").send(PROBES, Round.SET_UP_SECONDS);
  }

  /** Fails if the first topic grows by less than its share of the acknowledged messages. */
  static void send(Round round) throws Exception {
    var command = round.command;
    var admin = RemotingAdmin.of(round);
    var sender = new Sender(round, command, command.topic());
    long storedBefore = admin.stored(command.topic());

    round.begin();
    int count = sender.send(command.most(), command.seconds());
    long expected = storedBefore + count / sender.messages.topics.size();
    if (sender.isUnconfirmed()) {
      admin.awaitStored(command.topic(), expected);
    }
    round.end(count);

    admin.awaitStored(command.topic(), expected);
  }

  /** Leaves the count to the caller, because a topic's statistics read its last messages from tiered storage. */
  static void sendUnchecked(Round round) throws Exception {
    var command = round.command;
    var sender = new Sender(round, command, command.topic());

    round.begin();
    round.end(sender.send(command.most(), command.seconds()));
  }

  /** Writes the command's `backlog`, unless an earlier round has. Returns the messages in the first topic. */
  static long ensureBacklog(Round round) throws Exception {
    var command = round.command;
    var admin = RemotingAdmin.of(round);
    var topics = new Messages(command, command.topic()).topics;
    admin.ensureTopics(topics, command.queues());

    int wanted = command.number("backlog");
    long missing = wanted - admin.stored(command.topic());
    if (missing > 0) {
      var sender = new Sender(round, command, command.topic());
      sender.send((int) missing * topics.size(), Round.SET_UP_SECONDS);
      admin.awaitStored(command.topic(), wanted);

      if (command.has("batch")) {
        // Message 0 matches all filters. A broker may suspend a pull that finds no match up to the end.
        long stored = admin.stored(command.topic());
        sender.sendToEachQueue(sender.messages.make(0));
        admin.awaitStored(command.topic(), stored + command.queues());
      }
      new Sender(round, PADDING, "topic-padding").send(PADDING_MESSAGES, Round.SET_UP_SECONDS);
    }
    return admin.stored(command.topic());
  }
}
