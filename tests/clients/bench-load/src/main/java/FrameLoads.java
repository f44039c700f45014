import io.netty.channel.EventLoopGroup;
import io.netty.channel.nio.NioEventLoopGroup;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Loads of bare classic requests to the leader, where the classic client would need thousands of
 * threads, or its prefetching would blur a count.
 */
final class FrameLoads {
  /** A connection that overflows the listen queue waits a second for its retry. */
  private static final int MAX_UNACCEPTED = 64;
  /** For a second, RaftMQ does not verify again the log entries that a scan has read. */
  private static final int SCAN_INTERVAL_MS = 1100;
  private static final EventLoopGroup THREAD = new NioEventLoopGroup(1);

  private final Round round;
  private final Command command;
  private final String topic;
  private final AtomicLong received = new AtomicLong();

  FrameLoads(Round round) {
    this.round = round;
    command = round.command;
    topic = command.topic();
  }

  /** Consecutive sends take consecutive connections. */
  void send() throws Exception {
    RemotingAdmin.of(round).ensureTopics(List.of(topic), command.queues());
    var connections = connect(command.number("connections"));
    byte[] body = Messages.body(command);
    int queues = command.queues();

    round.begin();
    round.end(round.pipelined(command.number("in_flight"), command.most(), command.seconds(), (number, done) -> {
      var sent = connections.get(number % connections.size()).send(topic, number % queues, "tag", body);
      sent.whenComplete((_, error) -> done.accept(error));
    }));
  }

  /** Reads the whole topic once. */
  void scan() throws Exception {
    long stored = SendLoads.ensureBacklog(round);
    var connection = connect(1).getFirst();
    Thread.sleep(SCAN_INTERVAL_MS);

    round.begin();
    for (int queue = 0; queue < command.queues(); queue++) {
      pull(connection, queue, 0);
    }
    Wait.forCount("messages", Wait.POLL_MS, stored, received::get);
    round.end(stored);
  }

  /** Each connection parks a pull on each queue. The pulls count in place of messages. */
  void idlePulls() throws Exception {
    var admin = RemotingAdmin.of(round);
    admin.ensureTopics(List.of(topic), command.queues());
    var ends = admin.ends(topic);
    var connections = connect(command.number("connections"));
    long pulls = (long) command.queues() * connections.size();

    round.begin();
    for (var connection : connections) {
      ends.forEach((queue, end) -> pull(connection, queue.getQueueId(), end));
      // The response shows that the broker has read the pulls before it.
      get(connection.maxOffset(topic, 0));
    }
    Thread.sleep((long) (command.seconds() * 1000));
    round.end(pulls);

    // Each pull was parked if a message now reaches it.
    for (int queue = 0; queue < command.queues(); queue++) {
      connections.getFirst().send(topic, queue, "probe", new byte[1]);
    }
    Wait.forCount("messages", Wait.POLL_MS, pulls, received::get);
  }

  /** Each connection has a consumer group of its own. It has had a response on return, so it was accepted. */
  private List<FrameConnection> connect(int count) throws Exception {
    String leader = RemotingAdmin.of(round).leader();
    var connections = new ArrayList<FrameConnection>();
    round.closeAtEnd(() -> connections.forEach(FrameConnection::close));

    var responses = new ArrayList<Future<Long>>();
    for (int number = 0; number < count; number++) {
      var connection = new FrameConnection(THREAD, leader, Round.newName("group"));
      connections.add(connection);

      responses.add(connection.maxOffset(topic, 0));
      get(responses.get(Math.max(number - MAX_UNACCEPTED, 0)));
    }

    for (var response : responses) {
      get(response);
    }
    return connections;
  }

  /** Keeps one pull in flight, until the connection closes. */
  private void pull(FrameConnection connection, int queue, long offset) {
    connection.pull(topic, queue, offset).thenAccept(response -> {
      var records = ByteBuffer.wrap(response.getBody() == null ? new byte[0] : response.getBody());
      // A record begins with its size.
      for (int at = 0; at < records.limit(); at += records.getInt(at)) {
        received.incrementAndGet();
      }
      pull(connection, queue, Long.parseLong(response.getExtFields().get("nextBeginOffset")));
    }).whenComplete((_, error) -> round.fail(error));
  }

  private static <T> T get(Future<T> response) throws Exception {
    return response.get(Wait.TIMEOUT_MS, TimeUnit.MILLISECONDS);
  }
}
