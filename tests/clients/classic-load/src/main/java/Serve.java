import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * `Serve NAMESRV`: holds classic clients with default settings, and executes the commands on
 * standard input. tests/clients/README.md describes them.
 */
final class Serve {
  private static final Map<String, DefaultMQProducer> PRODUCERS = new ConcurrentHashMap<>();
  private static final Map<String, ServeConsumers.Running> CONSUMERS = new ConcurrentHashMap<>();

  private Serve() {}

  public static void main(String[] arguments) throws Exception {
    System.setProperty("rocketmq.namesrv.addr", arguments[0]);
    ServeCommand.report("ready", Map.of());

    var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      var command = ServeCommand.parse(line);
      new Thread(() -> answer(command)).start();
    }
    System.exit(0);
  }

  private static void answer(ServeCommand command) {
    var answer = new HashMap<String, Object>(Map.of("n", command.number("n")));
    try {
      switch (command.text("do")) {
        case "producer" -> PRODUCERS.put(command.client(), producer(command));
        case "send" -> send(command);
        case "mqadmin" -> answer.put("output", mqadmin(command.list("arguments")));
        case "close" -> CONSUMERS.remove(command.client()).stop();
        default -> CONSUMERS.put(command.client(), ServeConsumers.start(command));
      }
    } catch (Exception error) {
      answer.put("error", error.toString());
    }
    ServeCommand.report("answer", answer);
  }

  private static DefaultMQProducer producer(ServeCommand command) throws Exception {
    var producer = new DefaultMQProducer(command.text("group"));
    if (command.text("verdict") != null) {
      var transactional = new TransactionMQProducer(command.text("group"));
      transactional.setTransactionListener(new Decisions(command));
      producer = transactional;
    }
    command.configure(producer).start();
    return producer;
  }

  private static void send(ServeCommand command) throws Exception {
    var producer = PRODUCERS.get(command.client());
    byte[] body = command.text("body").getBytes(StandardCharsets.UTF_8);
    var message = new Message(command.text("topic"), command.text("tag"), body);

    SendResult result;
    if (command.text("transaction") != null) {
      result = producer.sendMessageInTransaction(message, command.text("transaction"));
    } else if (command.text("message_group") != null) {
      result = producer.send(message, new SelectMessageQueueByHash(), command.text("message_group"));
    } else {
      result = producer.send(message);
    }
    if (result.getSendStatus() != SendStatus.SEND_OK) {
      throw new IllegalStateException(result.getSendStatus().toString());
    }
  }

  /** Runs Apache's tool in this JVM, which saves seconds. It reports failures only in its output. */
  private static synchronized String mqadmin(List<String> arguments) {
    var output = new ByteArrayOutputStream();
    var stream = new PrintStream(output, true, StandardCharsets.UTF_8);
    System.setOut(stream);
    System.setErr(stream);
    MQAdminStartup.main0(arguments.toArray(String[]::new), null);
    return output.toString(StandardCharsets.UTF_8);
  }

  /** Ends a transaction as its send asks, and responds to checks with the producer's verdict. */
  private record Decisions(ServeCommand producer) implements TransactionListener {
    @Override
    public LocalTransactionState executeLocalTransaction(Message message, Object ending) {
      return state((String) ending);
    }

    @Override
    public LocalTransactionState checkLocalTransaction(MessageExt message) {
      producer.reportMessage("asked", message, false);
      return state(producer.text("verdict"));
    }

    private static LocalTransactionState state(String decision) {
      return switch (decision) {
        case "commit" -> LocalTransactionState.COMMIT_MESSAGE;
        case "rollback" -> LocalTransactionState.ROLLBACK_MESSAGE;
        default -> LocalTransactionState.UNKNOW;
      };
    }
  }
}
