import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.MixAll;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.streams.core.RocketMQStream;
import org.apache.rocketmq.streams.core.function.SelectAction;
import org.apache.rocketmq.streams.core.function.ValueMapperAction;
import org.apache.rocketmq.streams.core.rstream.StreamBuilder;
import org.apache.rocketmq.streams.core.util.Pair;

/** {@code WordCount NAMESRV}: counts the words of the topic {@code lines}, across a shuffle. */
public final class WordCount {
  private static final long TIMEOUT_MS = 120_000;
  private static final String PROBE = "probe-";
  /** Enough words for every queue of the shuffle topic. */
  private static final int PROBES = 64;
  private static final List<String> LINES = List.of("a b c d", "a b c", "a b", "a");
  /** The running count after each word, sorted. */
  private static final List<Integer> EXPECTED = List.of(1, 1, 1, 1, 2, 2, 2, 3, 3, 4);

  private WordCount() {}

  public static void main(String[] args) throws Exception {
    var producer = new DefaultMQProducer("lines");
    producer.setNamesrvAddr(args[0]);
    producer.setSendMsgTimeout(20_000);
    producer.start();

    // The counts are reached only if equal words meet in one queue of the shuffle topic.
    List<Integer> counts = new CopyOnWriteArrayList<>();
    Set<String> probes = ConcurrentHashMap.newKeySet();
    SelectAction<Integer, String> weight =
        word -> {
          if (!word.startsWith(PROBE)) {
            return 1;
          }
          probes.add(word);
          return 0;
        };
    var builder = new StreamBuilder("wordCount");
    builder
        .source("lines", body -> new Pair<Void, String>(null, new String(body, StandardCharsets.UTF_8)))
        .flatMap((ValueMapperAction<String, List<String>>) line -> Arrays.asList(line.split(" ")))
        .keyBy(word -> word)
        .sum(weight)
        .toRStream()
        .map(Number::intValue)
        .filter(count -> count > 0)
        .foreach(counts::add);
    var properties = new Properties();
    properties.put(MixAll.NAMESRV_ADDR_PROPERTY, args[0]);
    new RocketMQStream(builder.build(), properties).start();

    long end = System.currentTimeMillis() + TIMEOUT_MS;
    // A new job starts at the end of each queue, also in the shuffle topic. So the lines must wait
    // until it reads them all.
    var queues = producer.fetchPublishMessageQueues("lines");
    while (probes.size() < PROBES && System.currentTimeMillis() < end) {
      for (int number = 0; number < PROBES; number++) {
        if (!probes.contains(PROBE + number)) {
          producer.send(message(PROBE + number), queues.get(number % queues.size()));
        }
      }
      Thread.sleep(200);
    }

    for (String line : LINES) {
      producer.send(message(line));
    }
    while (counts.size() < EXPECTED.size() && System.currentTimeMillis() < end) {
      Thread.sleep(100);
    }
    counts.sort(null);
    System.out.println(counts.equals(EXPECTED) ? "ok streams" : "FAILED streams: " + counts);
    System.out.flush();
    Runtime.getRuntime().halt(0);
  }

  private static Message message(String line) {
    return new Message("lines", line.getBytes(StandardCharsets.UTF_8));
  }
}
