import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageClientExt;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** The calls of administration tools: queries, offsets, topics and files of messages. */
@SuppressWarnings("deprecation")
final class ToolLoads {
  private static final int PULL_MESSAGES = 32;
  private static final int SAMPLE_PULLS = 32;
  private static final int SAMPLE_PULL_MESSAGES = 8;
  /** Steps of this prime visit the keys of a backlog out of order. */
  private static final long KEY_STRIDE = 7919;

  private ToolLoads() {}

  static void queryByKey(Round round) throws Exception {
    SendLoads.ensureBacklog(round);
    var tool = tool(round);
    int keys = round.command.number("backlog");

    round.measureCalls(number -> {
      // Message 0 was sent several times.
      String key = Messages.key(1 + number * KEY_STRIDE % (keys - 1));
      if (tool.queryMessage(round.command.topic(), key, PULL_MESSAGES, 0, Long.MAX_VALUE).getMessageList().isEmpty()) {
        throw new IllegalStateException("no message has the key " + key);
      }
    });
  }

  static void queryById(Round round) throws Exception {
    var ids = sample(round).stream().map(message -> ((MessageClientExt) message).getOffsetMsgId()).toList();
    var api = tool(round).getDefaultMQAdminExtImpl().getMqClientInstance().getMQAdminImpl();

    round.measureCalls(number -> api.viewMessage(round.command.topic(), cycle(ids, number)));
  }

  static void searchByTime(Round round) throws Exception {
    var sample = sample(round);
    var queues = queues(round);
    var tool = tool(round);

    round.measureCalls(number -> tool.searchOffset(cycle(queues, number), cycle(sample, number).getStoreTimestamp()));
  }

  static void maxOffset(Round round) throws Exception {
    SendLoads.ensureBacklog(round);
    var queues = queues(round);
    var tool = tool(round);

    round.measureCalls(number -> tool.maxOffset(cycle(queues, number)));
  }

  static void commitOffset(Round round) throws Exception {
    SendLoads.ensureBacklog(round);
    var admin = RemotingAdmin.of(round);
    var ends = admin.ends(round.command.topic());
    String group = admin.createGroup(Round.newName("group"), false);

    var queues = queues(round);
    var tool = tool(round);
    String broker = tool.examineTopicRouteInfo(round.command.topic()).getBrokerDatas().getFirst().selectBrokerAddr();

    round.measureCalls(number -> {
      var queue = cycle(queues, number);
      tool.updateConsumeOffset(broker, group, queue, number / queues.size() % ends.get(queue));
    });
  }

  static void createTopics(Round round) throws Exception {
    var admin = RemotingAdmin.of(round);
    String leader = admin.leader();

    round.measureCalls(_ -> {
      var config = RemotingAdmin.topicConfig(Round.newName("topic"), round.command.queues());
      admin.client.createAndUpdateTopicConfig(leader, config);
    });
  }

  /** RocketMQ has no export, so there the loop of its `printMsg` runs in this warm JVM. */
  static void exportFile(Round round) throws Exception {
    long stored = SendLoads.ensureBacklog(round);
    Path file = scratchFile(round);
    var consumer = pullConsumer(round);

    round.begin();
    if (round.command.has("mqadmin")) {
      mqadmin(round, "exportMessages", round.command.topic(), file);
    } else {
      printMessages(consumer, queues(round), file);
    }
    round.end(stored);
  }

  private static void printMessages(DefaultMQPullConsumer consumer, List<MessageQueue> queues, Path file)
      throws Exception {
    try (var out = Files.newBufferedWriter(file)) {
      for (var queue : queues) {
        var result = consumer.pull(queue, "*", 0, PULL_MESSAGES);
        while (result.getPullStatus() == PullStatus.FOUND) {
          for (var message : result.getMsgFoundList()) {
            String body = new String(message.getBody(), StandardCharsets.UTF_8);
            out.write(message.getMsgId() + message.getProperties() + body + "\n");
          }
          result = consumer.pull(queue, "*", result.getNextBeginOffset(), PULL_MESSAGES);
        }
      }
    }
  }

  /** RocketMQ has no import, so there this warm JVM sends the lines in batches. */
  static void importFile(Round round) throws Exception {
    String topic = Round.newName("topic");
    var sender = new Sender(round, round.command, topic);
    int batch = round.command.number("batch");
    int count = batch * Math.ceilDiv(round.command.most(), batch);

    // A line that begins with a brace would be taken for an exported message.
    String line = "x" + new String(sender.messages.body, StandardCharsets.UTF_8);
    Path file = Files.write(scratchFile(round), Collections.nCopies(count, line));

    round.begin();
    if (round.command.has("mqadmin")) {
      mqadmin(round, "importMessages", topic, file);
    } else {
      var lines = Files.readAllLines(file);
      sender.sendBatches(count, Round.SET_UP_SECONDS,
          number -> new Message(topic, lines.get(number).getBytes(StandardCharsets.UTF_8)));
    }
    round.end(count);

    RemotingAdmin.of(round).awaitStored(topic, count);
  }

  private static void mqadmin(Round round, String subcommand, String topic, Path file) throws Exception {
    var words = new ArrayList<>(round.command.list("mqadmin"));
    words.addAll(1, List.of(subcommand, "-t", topic, "-f", file.toString()));
    var process = new ProcessBuilder(words)
        .redirectOutput(ProcessBuilder.Redirect.DISCARD)
        .redirectError(ProcessBuilder.Redirect.INHERIT)
        .start();
    process.getOutputStream().close();

    if (!process.waitFor(3L * Wait.TIMEOUT_MS, TimeUnit.MILLISECONDS) || process.exitValue() != 0) {
      process.destroyForcibly();
      throw new IllegalStateException("mqadmin " + subcommand + " failed");
    }
  }

  private static Path scratchFile(Round round) {
    Path file = Path.of(Round.newName("messages"));
    round.closeAtEnd(() -> Files.deleteIfExists(file));
    return file;
  }

  /** Returns messages from all over the backlog. */
  private static List<MessageExt> sample(Round round) throws Exception {
    SendLoads.ensureBacklog(round);
    var ends = RemotingAdmin.of(round).ends(round.command.topic());
    var queues = queues(round);
    var consumer = pullConsumer(round);

    var sample = new ArrayList<MessageExt>();
    for (int pull = 0; pull < SAMPLE_PULLS; pull++) {
      var queue = cycle(queues, pull);
      long offset = ends.get(queue) * pull / SAMPLE_PULLS;
      sample.addAll(consumer.pull(queue, "*", offset, SAMPLE_PULL_MESSAGES).getMsgFoundList());
    }
    return sample;
  }

  private static DefaultMQPullConsumer pullConsumer(Round round) throws Exception {
    var consumer = new DefaultMQPullConsumer(Round.newName("group"), Users.load());
    consumer.setNamesrvAddr(round.command.list("classic").getFirst());
    consumer.start();
    round.closeAtEnd(consumer::shutdown);
    return consumer;
  }

  /** The tool reaches the cluster at the same address as the first client. */
  private static DefaultMQAdminExt tool(Round round) throws Exception {
    return RemotingAdmin.at(round.command.list("classic").getFirst()).client;
  }

  private static List<MessageQueue> queues(Round round) {
    return RemotingAdmin.queues(round.command.topic(), round.command.queues());
  }

  private static <T> T cycle(List<T> items, int number) {
    return items.get(number % items.size());
  }
}
