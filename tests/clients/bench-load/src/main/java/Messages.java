import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.IntStream;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageConst;

/** Makes the numbered classic messages of a command. Consecutive ones go to consecutive topics. */
final class Messages {
  static final int TAGS = 100;
  static final int SHARDING_KEYS = 1000;
  static final int DELAY_SECONDS = 1;
  private static final int USERS = 5000;
  private static final int FURTHER_PROPERTIES = 8;
  /**
   * RocketMQ adds these to single messages but not to batches, and RaftMQ to all. With them, a
   * backlog that is written in batches gives the consumers of both the records of single sends.
   */
  private static final Map<String, String> BROKER_PROPERTIES =
      Map.of("CLUSTER", "DefaultCluster", "MSG_REGION", "DefaultRegion", "TRACE_ON", "true");

  /** The names are TOPIC, TOPIC-1 and so on. */
  final List<String> topics;
  final byte[] body;
  private final String shape;

  Messages(Command command, String topic) {
    int count = command.number("topics", 1);
    topics = IntStream.range(0, count).mapToObj(number -> number == 0 ? topic : topic + "-" + number).toList();
    body = body(command);
    shape = command.text("shape", "plain");
  }

  /** Returns random bytes, or else text that zlib shrinks to about a third. */
  static byte[] body(Command command) {
    int size = command.number("size", 1024);
    var random = new Random(size);
    if (command.has("random")) {
      var bytes = new byte[size];
      random.nextBytes(bytes);
      return bytes;
    }

    var text = new StringBuilder();
    while (text.length() < size) {
      text.append("{\"sku\":").append(random.nextInt(1 << 30));
      text.append(",\"price\":").append(random.nextInt(99_999)).append("},");
    }
    return Arrays.copyOf(text.toString().getBytes(StandardCharsets.US_ASCII), size);
  }

  static String key(long number) {
    return "order-" + number;
  }

  Message make(int number) {
    var message = new Message(topics.get(number % topics.size()), body);
    switch (shape) {
      case "plain" -> {}
      case "ordered" -> message.getProperties().put(MessageConst.PROPERTY_SHARDING_KEY, key(number % SHARDING_KEYS));
      case "timer" -> message.setDelayTimeMs(DELAY_SECONDS * 1000L);
      case "delay-level" -> message.setDelayTimeLevel(1);
      case "tagged" -> {
        message.setTags("t" + bucket(number));
        message.getProperties().putAll(BROKER_PROPERTIES);
      }
      case "rich" -> enrich(message, number);
      default -> throw new IllegalArgumentException("unknown shape " + shape);
    }
    return message;
  }

  private static void enrich(Message message, int number) {
    String trace = Long.toHexString(ThreadLocalRandom.current().nextLong());
    message.setTags("t" + bucket(number));
    message.setKeys(List.of(key(number), "user-" + number % USERS, "trace-" + trace));

    message.putUserProperty("amount", String.valueOf(bucket(number)));
    message.putUserProperty("region", number % 3 == 0 ? "eu" : "us");
    for (int property = 0; property < FURTHER_PROPERTIES; property++) {
      message.putUserProperty("property-" + property, "value-" + number + "-" + property);
    }
  }

  /** A hash spreads each value over the queues, whatever their number. Message 0 has the value 0. */
  private static long bucket(int number) {
    return (number * 2_654_435_761L >>> 16) % TAGS;
  }
}
