import io.netty.channel.EventLoopGroup;
import io.netty.channel.nio.NioEventLoopGroup;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;

/**
 * Loads of bare remoting requests, where the classic client would need thousands of threads, or its
 * prefetching would blur a count. The address is the NameServer's.
 */
final class FrameLoop extends Loop {
  private static final int PACED_SENDS_PER_SECOND = 200;
  private static final int TIMEOUT_SECONDS = 20;
  /** A connection that overflows the listen queue waits a second for its retry. */
  private static final int MAX_UNACCEPTED = 64;
  /** Separate threads, so that a send's response never waits in the client behind pulls. */
  private static final EventLoopGroup SEND_THREAD = new NioEventLoopGroup(1);
  private static final EventLoopGroup PULL_THREAD = new NioEventLoopGroup(1);

  private final RemotingAdmin admin;
  private final List<FrameConnection> producers = new ArrayList<>();
  private final List<FrameConnection> consumers = new ArrayList<>();
  private int topics;
  private int tags;
  private int sent;

  private FrameLoop(String nameServer) throws Exception {
    admin = new RemotingAdmin(nameServer);
  }

  public static void main(String[] none) throws Exception {
    serve(FrameLoop::new);
  }

  @Override
  void checkHealth() throws Exception {
    admin.leader();
  }

  @Override
  void disconnect() throws Exception {
    admin.close();
  }

  @Override
  void createTopic(String topic, int queues) throws Exception {
    admin.createTopic(topic, queues);
    var connection = new FrameConnection(SEND_THREAD, admin.leader(), "bench");
    try {
      get(connection.send(topic, 0, "probe", new byte[1]));
    } finally {
      connection.close();
    }
  }

  @Override
  String run(Command command) throws Exception {
    topics = command.kind().equals("fill-topics") ? command.spread() : 1;
    tags = command.kind().equals("fill-tags") ? command.spread() : 1;
    sent = 0;
    try {
      return switch (command.kind()) {
        case "produce" -> produce(command, Math.max(command.spread(), 1));
        case "fill-topics", "fill-tags" -> produce(command, 1);
        case "scan" -> scan(command, "*");
        case "scan-tag" -> scan(command, "tag-0");
        case "paced" -> paced(command);
        case "idle" -> idle(command);
        default -> super.run(command);
      };
    } finally {
      for (var connections : List.of(producers, consumers)) {
        connections.forEach(FrameConnection::close);
        connections.clear();
      }
    }
  }

  /** Consecutive sends take consecutive connections, tags and topics: TOPIC, TOPIC-1 and so on. */
  @Override
  void send(String topic, byte[] body, int count, Consumer<Throwable> done) {
    Consumer<Throwable> each = afterAll(count, done);
    for (int i = 0; i < count; i++, sent++) {
      String name = sent % topics == 0 ? topic : topic + "-" + sent % topics;
      producers.get(sent % producers.size())
          .send(name, sent / topics / tags % QUEUES, "tag-" + sent % tags, body)
          .whenComplete((response, error) -> each.accept(error));
    }
  }

  /** Each producer has sent a request on return, so accepting its connection is not measured. */
  private void connect(Command command, int producerCount, int groups) throws Exception {
    String leader = admin.leader();
    var responses = new ArrayList<Future<Long>>();
    for (int i = 0; i < producerCount; i++) {
      producers.add(new FrameConnection(SEND_THREAD, leader, "bench"));
      responses.add(producers.get(i).maxOffset(command.topic(), 0));
      get(responses.get(Math.max(i - MAX_UNACCEPTED, 0)));
    }
    for (var response : responses) {
      get(response);
    }
    for (int i = 0; i < groups; i++) {
      consumers.add(new FrameConnection(PULL_THREAD, leader, newGroup()));
    }
  }

  private String produce(Command command, int connections) throws Exception {
    connect(command, connections, 0);
    return produce(command);
  }

  /** Reads the whole topic, and counts from before the first request. */
  private String scan(Command command, String tag) throws Exception {
    connect(command, 0, 1);
    var subscription = new Subscription(command.topic(), tag);
    long began = begin();
    subscription.start(consumers.get(0), new long[QUEUES]);
    await(() -> subscription.messages.get() >= command.most());
    return end(subscription.messages.get(), began);
  }

  /** Sends at a fixed rate, beside `spread` groups that must each receive every message. */
  private String paced(Command command) throws Exception {
    connect(command, 1, command.spread());
    var subscription = subscribeAtEnd(command, QUEUES);
    long messages = (long) (command.seconds() * PACED_SENDS_PER_SECOND);
    String result = producePaced(command, messages);
    await(() -> subscription.messages.get() >= messages * consumers.size());
    return result;
  }

  /** Parks a pull of `spread` groups on each of `inFlight` queues, and counts the pulls. */
  private String idle(Command command) throws Exception {
    connect(command, 1, command.spread());
    long pulls = (long) command.inFlight() * consumers.size();
    long began = begin();
    var subscription = subscribeAtEnd(command, command.inFlight());
    Thread.sleep(command.millis());
    String result = end(pulls, began);
    // Each pull was parked if a message now reaches it.
    for (int queue = 0; queue < command.inFlight(); queue++) {
      producers.get(0).send(command.topic(), queue, "probe", new byte[1]);
    }
    await(() -> subscription.messages.get() >= pulls);
    return result;
  }

  private Subscription subscribeAtEnd(Command command, int queues) throws Exception {
    var offsets = new long[queues];
    for (int queue = 0; queue < queues; queue++) {
      offsets[queue] = get(producers.get(0).maxOffset(command.topic(), queue));
    }
    var subscription = new Subscription(command.topic(), "*");
    for (FrameConnection consumer : consumers) {
      subscription.start(consumer, offsets);
      // The response shows that the broker has read the pulls before it.
      get(consumer.maxOffset(command.topic(), 0));
    }
    return subscription;
  }

  private static <T> T get(Future<T> response) throws Exception {
    return response.get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
  }

  /** Keeps one pull in flight for each consumer and queue, until the connections close. */
  private final class Subscription {
    private final AtomicLong messages = new AtomicLong();
    private final String topic;
    private final String tag;

    Subscription(String topic, String tag) {
      this.topic = topic;
      this.tag = tag;
    }

    void start(FrameConnection consumer, long[] offsets) {
      for (int queue = 0; queue < offsets.length; queue++) {
        pull(consumer, queue, offsets[queue]);
      }
    }

    private void pull(FrameConnection consumer, int queue, long offset) {
      consumer.pull(topic, queue, tag, offset).thenAccept(response -> {
        var records = ByteBuffer.wrap(response.getBody() == null ? new byte[0] : response.getBody());
        // A record begins with its size.
        for (int at = 0; at < records.limit(); at += records.getInt(at)) {
          messages.incrementAndGet();
        }
        pull(consumer, queue, Long.parseLong(response.getExtFields().get("nextBeginOffset")));
      }).exceptionally(error -> {
        fail(error);
        return null;
      });
    }
  }
}
