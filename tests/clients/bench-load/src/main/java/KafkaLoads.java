import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Sends and drains over Kafka's client. */
final class KafkaLoads {
  private static final Duration POLL = Duration.ofMillis(100);
  /** A batch holds 64 records of 1 KiB. */
  private static final String BATCH_BYTES = "67584";
  private static final String POLL_RECORDS = "1024";
  private static final int BACKLOG_IN_FLIGHT = 2048;

  private final Round round;
  private final Command command;
  private final Admin admin;

  KafkaLoads(Round round) {
    this.round = round;
    command = round.command;
    admin = Admin.create(config(Map.of()));
    round.closeAtEnd(() -> admin.close(Duration.ZERO));
  }

  void run() throws Exception {
    switch (command.kind()) {
      case "check", "probe" -> checkHealth();
      case "send" -> send();
      case "drain" -> drain();
      default -> throw new IllegalArgumentException("Kafka has no load of the kind " + command.kind());
    }
  }

  private void checkHealth() throws Exception {
    if (admin.describeCluster().nodes().get().size() < RemotingAdmin.REPLICAS) {
      throw new IllegalStateException("not all brokers are up");
    }

    var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
    for (var topic : admin.describeTopics(names).allTopicNames().get().values()) {
      for (var partition : topic.partitions()) {
        boolean isInSync = partition.isr().size() == RemotingAdmin.REPLICAS;
        if (!isInSync || !partition.replicas().getFirst().equals(partition.leader())) {
          admin.electLeaders(ElectionType.PREFERRED, null).partitions().get();
          throw new IllegalStateException(topic.name() + " has not recovered: " + partition);
        }
      }
    }
  }

  private void send() throws Exception {
    createTopic();
    var sends = producer("0");

    round.begin();
    round.end(round.pipelined(command.number("in_flight"), command.most(), command.seconds(), sends));
  }

  /** The consumer seeks to the start of each partition that it has read. */
  private void drain() throws Exception {
    if (createTopic()) {
      round.pipelined(BACKLOG_IN_FLIGHT, command.number("backlog"), Round.SET_UP_SECONDS, producer("5"));
    }

    var settings = Map.of(
        "group.id", Round.newName("group"), "max.poll.records", POLL_RECORDS, "auto.offset.reset", "earliest");
    var consumer = new KafkaConsumer<>(config(settings), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    round.closeAtEnd(consumer);
    consumer.subscribe(List.of(command.topic()));
    Wait.until("the first records", Wait.POLL_MS, () -> !consumer.poll(POLL).isEmpty());
    var ends = consumer.endOffsets(consumer.assignment());
    consumer.seekToBeginning(ends.keySet());

    round.begin();
    long count = 0;
    while (round.secondsLeft() > 0) {
      var records = consumer.poll(POLL);
      count += records.count();
      for (var partition : records.partitions()) {
        if (consumer.position(partition) >= ends.get(partition)) {
          consumer.seek(partition, 0);
        }
      }
    }
    round.end(count);
  }

  /** Returns false if the topic exists. */
  private boolean createTopic() throws Exception {
    if (admin.listTopics().names().get().contains(command.topic())) {
      return false;
    }

    var topic = new NewTopic(command.topic(), command.queues(), (short) RemotingAdmin.REPLICAS);
    admin.createTopics(List.of(topic)).all().get();
    return true;
  }

  /** Starts a producer, and connects it to the leader of each partition. */
  private Round.Start producer(String lingerMs) throws Exception {
    var settings = config(Map.of("acks", "all", "linger.ms", lingerMs, "batch.size", BATCH_BYTES));
    var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    round.closeAtEnd(() -> producer.close(Duration.ZERO));

    String topic = command.topic();
    byte[] body = Messages.body(command);
    for (int partition = 0; partition < command.queues(); partition++) {
      producer.send(new ProducerRecord<>(topic, partition, null, body)).get();
    }
    return (_, done) -> producer.send(new ProducerRecord<>(topic, body), (_, error) -> done.accept(error));
  }

  private Map<String, Object> config(Map<String, String> settings) {
    var all = new HashMap<String, Object>(settings);
    all.put("bootstrap.servers", command.text("servers"));
    return all;
  }
}
