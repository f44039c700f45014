import io.nats.client.Connection;
import io.nats.client.ConsumeOptions;
import io.nats.client.JetStream;
import io.nats.client.Nats;
import io.nats.client.api.AckPolicy;
import io.nats.client.api.ConsumerConfiguration;
import io.nats.client.api.StorageType;
import io.nats.client.api.StreamConfiguration;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.IntConsumer;

/** The benchmark loads over NATS JetStream. The address lists the URLs of the servers n0, n1 and n2. */
final class NatsLoop extends Loop {
  private static final int PULL_MESSAGES = 1024;
  private static final int MAX_ACK_PENDING = 4096;
  /** By stream. Outlives a disconnect. */
  private static final Map<String, String> FIRST_LEADERS = new HashMap<>();

  private final String[] servers;
  private Connection connection;
  private JetStream streams;

  private NatsLoop(String[] servers) throws Exception {
    this.servers = servers;
    connect(0);
  }

  public static void main(String[] none) throws Exception {
    serve(address -> new NatsLoop(address.split(",")));
  }

  private void connect(int node) throws Exception {
    Connection next = Nats.connect(servers[node]);
    if (connection != null) {
      connection.close();
    }
    connection = next;
    streams = connection.jetStream();
  }

  /** Connects to the stream's leader, as the other clients do. */
  @Override
  String run(Command command) throws Exception {
    String leader = connection.jetStreamManagement().getStreamInfo(command.topic()).getClusterInfo().getLeader();
    FIRST_LEADERS.putIfAbsent(command.topic(), leader);
    connect(Integer.parseInt(leader.substring(1)));
    return super.run(command);
  }

  @Override
  void send(String topic, byte[] body, int count, Consumer<Throwable> done) {
    Consumer<Throwable> each = afterAll(count, done);
    for (int i = 0; i < count; i++) {
      streams.publishAsync(topic, body).whenComplete((stored, error) -> each.accept(error));
    }
  }

  /** The server's confirmation of an ack is not awaited. */
  @Override
  AutoCloseable consume(Command command, IntConsumer received) throws Exception {
    boolean ack = command.acknowledges();
    String name = newGroup();
    var config = ConsumerConfiguration.builder().durable(name);
    if (ack) {
      config.ackPolicy(AckPolicy.Explicit).maxAckPending(MAX_ACK_PENDING);
    } else {
      config.ackPolicy(AckPolicy.None).numReplicas(1).memStorage(true);
    }
    var stream = connection.getStreamContext(command.topic());
    var options = ConsumeOptions.builder().batchSize(PULL_MESSAGES).build();
    var consumer = stream.createOrUpdateConsumer(config.build()).consume(options, message -> {
      if (ack) {
        message.ack();
      }
      received.accept(1);
    });
    return () -> {
      consumer.close();
      stream.deleteConsumer(name);
    };
  }

  @Override
  void checkHealth() throws Exception {
    var management = connection.jetStreamManagement();
    var unhealthy = new ArrayList<String>();
    for (String stream : management.getStreamNames()) {
      var cluster = management.getStreamInfo(stream).getClusterInfo();
      String first = FIRST_LEADERS.computeIfAbsent(stream, name -> cluster.getLeader());
      if (first != null && !first.equals(cluster.getLeader())) {
        byte[] placement = ("{\"placement\":{\"preferred\":\"" + first + "\"}}").getBytes(StandardCharsets.UTF_8);
        connection.request("$JS.API.STREAM.LEADER.STEPDOWN." + stream, placement, Duration.ofSeconds(2));
        unhealthy.add(stream);
      } else if (first == null || !cluster.getReplicas().stream().allMatch(it -> it.isCurrent())) {
        unhealthy.add(stream);
      }
    }
    if (!unhealthy.isEmpty()) {
      throw new IllegalStateException("these streams have not recovered: " + unhealthy);
    }
  }

  @Override
  void disconnect() throws Exception {
    connection.close();
  }

  @Override
  void createTopic(String topic, int queues) throws Exception {
    var stream = StreamConfiguration.builder().name(topic).subjects(topic);
    connection.jetStreamManagement().addStream(stream.replicas(REPLICAS).storageType(StorageType.File).build());
    streams.publish(topic, new byte[1]);
  }
}
