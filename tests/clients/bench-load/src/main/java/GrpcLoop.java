import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.producer.Producer;

/** The benchmark loads over the official gRPC client. The address is an access point's. */
final class GrpcLoop extends Loop {
  private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
  private static final Duration TIMEOUT = Duration.ofSeconds(20);
  private static final Duration AWAIT = Duration.ofSeconds(5);
  private static final Duration INVISIBLE = Duration.ofMinutes(1);
  /** At 32 messages a receive call, up to 256 acks are in flight. */
  private static final int CONSUME_THREADS = 8;

  private final ClientConfiguration configuration;
  private final Producer producer;

  private GrpcLoop(String endpoint) throws Exception {
    configuration = ClientConfiguration.newBuilder()
        .setEndpoints(endpoint).enableSsl(false).setRequestTimeout(TIMEOUT).build();
    producer = PROVIDER.newProducerBuilder().setClientConfiguration(configuration).build();
  }

  public static void main(String[] none) throws Exception {
    serve(GrpcLoop::new);
  }

  private static Message message(String topic, byte[] body) {
    return PROVIDER.newMessageBuilder().setTopic(topic).setBody(body).build();
  }

  /** Fetches the topic's route before the clock starts. */
  @Override
  String run(Command command) throws Exception {
    sendSync(command.topic(), command.body());
    return super.run(command);
  }

  @Override
  void send(String topic, byte[] body, int count, Consumer<Throwable> done) {
    Consumer<Throwable> each = afterAll(count, done);
    for (int i = 0; i < count; i++) {
      producer.sendAsync(message(topic, body)).whenComplete((receipt, error) -> each.accept(error));
    }
  }

  @Override
  void disconnect() throws Exception {
    producer.close();
  }

  @Override
  void sendSync(String topic, byte[] body) throws Exception {
    producer.send(message(topic, body));
  }

  /** Each message takes an ack call, and counts when that has succeeded. */
  @Override
  AutoCloseable consume(Command command, IntConsumer received) throws Exception {
    var consumer = PROVIDER.newSimpleConsumerBuilder()
        .setClientConfiguration(configuration).setConsumerGroup(newGroup()).setAwaitDuration(AWAIT)
        .setSubscriptionExpressions(Map.of(command.topic(), FilterExpression.SUB_ALL)).build();
    return repeat(CONSUME_THREADS, () -> {
      var acks = consumer.receive(command.batch(), INVISIBLE).stream().map(consumer::ackAsync).toList();
      acks.forEach(CompletableFuture::join);
      received.accept(acks.size());
    }, consumer);
  }
}
