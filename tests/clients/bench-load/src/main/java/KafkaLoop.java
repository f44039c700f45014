import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The benchmark loads over Kafka's client. The address is its bootstrap.servers. */
final class KafkaLoop extends Loop {
  private static final Duration POLL = Duration.ofMillis(100);
  /** 64 records of 1 KiB. */
  private static final String BATCH_BYTES = "67584";
  private static final String POLL_RECORDS = "1024";

  private final String servers;
  private final Admin admin;
  private final Producer<byte[], byte[]> eager;
  private final Producer<byte[], byte[]> lingering;

  private KafkaLoop(String servers) {
    this.servers = servers;
    admin = Admin.create(config(Map.of()));
    eager = producer("0");
    lingering = producer("5");
  }

  public static void main(String[] none) throws Exception {
    serve(KafkaLoop::new);
  }

  private Map<String, Object> config(Map<String, String> settings) {
    var all = new HashMap<String, Object>(settings);
    all.put("bootstrap.servers", servers);
    return all;
  }

  private Producer<byte[], byte[]> producer(String linger) {
    var settings = config(Map.of("acks", "all", "linger.ms", linger, "batch.size", BATCH_BYTES));
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  @Override
  void send(String topic, byte[] body, int count, Consumer<Throwable> done) {
    Consumer<Throwable> each = afterAll(count, done);
    for (int i = 0; i < count; i++) {
      (count == 1 ? eager : lingering).send(new ProducerRecord<>(topic, body), (where, error) -> each.accept(error));
    }
  }

  @Override
  AutoCloseable consume(Command command, IntConsumer received) throws Exception {
    var bytes = new ByteArrayDeserializer();
    String group = newGroup();
    var settings = config(Map.of("group.id", group, "max.poll.records", POLL_RECORDS));
    if (!command.acknowledges()) {
      settings.put("auto.offset.reset", "earliest");
      var consumer = new KafkaConsumer<>(settings, bytes, bytes);
      consumer.subscribe(List.of(command.topic()));
      return repeat(1, () -> received.accept(consumer.poll(POLL).count()), consumer);
    }
    set(new ConfigResource(ConfigResource.Type.GROUP, group), "share.auto.offset.reset", "earliest");
    // Acks wait behind a fetch at a broker that has nothing, 500 ms by default.
    settings.put("fetch.max.wait.ms", "50");
    var consumer = new KafkaShareConsumer<>(settings, bytes, bytes);
    consumer.setAcknowledgementCommitCallback((offsets, error) -> {
      if (error == null) {
        offsets.values().forEach(acknowledged -> received.accept(acknowledged.size()));
      } else {
        fail(error);
      }
    });
    consumer.subscribe(List.of(command.topic()));
    return repeat(1, () -> consumer.poll(POLL), consumer);
  }

  @Override
  void checkHealth() throws Exception {
    if (admin.describeCluster().nodes().get().size() < REPLICAS) {
      throw new IllegalStateException("not all brokers are up");
    }
    var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
    for (var topic : admin.describeTopics(names).allTopicNames().get().values()) {
      for (var partition : topic.partitions()) {
        if (partition.isr().size() < REPLICAS || !partition.replicas().get(0).equals(partition.leader())) {
          admin.electLeaders(ElectionType.PREFERRED, null).partitions().get();
          throw new IllegalStateException(topic.name() + " has not recovered: " + partition);
        }
      }
    }
  }

  @Override
  void disconnect() throws Exception {
    eager.close(Duration.ZERO);
    lingering.close(Duration.ZERO);
    admin.close(Duration.ZERO);
  }

  @Override
  void createTopic(String topic, int queues) throws Exception {
    checkHealth();
    if (!admin.listTopics().names().get().contains(topic)) {
      admin.createTopics(List.of(new NewTopic(topic, queues, (short) REPLICAS))).all().get();
    }
    for (int partition = 0; partition < queues; partition++) {
      eager.send(new ProducerRecord<>(topic, partition, null, new byte[1])).get();
    }
  }

  private void set(ConfigResource resource, String key, String value) throws Exception {
    var change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
    admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
  }
}
