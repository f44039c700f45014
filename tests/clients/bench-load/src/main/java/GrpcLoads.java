import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;
import org.apache.rocketmq.common.attribute.TopicMessageType;

/** The loads of the official gRPC client. Topics and consumer groups are created over the classic protocol. */
final class GrpcLoads {
  private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
  private static final int RECEIVE_MESSAGES = 32;
  private static final Duration AWAIT = Duration.ofSeconds(5);
  private static final Duration INVISIBLE = Duration.ofMinutes(1);
  private static final int PROBE_INTERVAL_MS = 100;
  /** Each pass over a backlog leaves a consumer group behind. */
  private static final int MAX_PASSES = 16;

  private final Round round;
  private final Command command;
  private final RemotingAdmin admin;
  private final List<ClientConfiguration> clients;
  private final TopicMessageType type;
  private final byte[] body;

  GrpcLoads(Round round) throws Exception {
    this.round = round;
    command = round.command;
    admin = RemotingAdmin.of(round);
    clients = command.list("grpc").stream().map(Users::grpcLoad).toList();
    type = TopicMessageType.valueOf(command.text("type", "NORMAL"));
    body = Messages.body(command);
  }

  /** Fails if the topic grows by fewer messages than were acknowledged. */
  void send() throws Exception {
    String topic = command.topic();
    var producers = producers(topic);
    long storedBefore = admin.stored(topic);
    for (var producer : producers) {
      sendSync(producer, message(topic, 0));
    }

    int inFlight = command.number("in_flight");
    round.begin();
    int count;
    if (command.text("how", "async").equals("sync")) {
      count = round.blocking(inFlight, command.most(), command.seconds(), number -> {
        int thread = (int) Thread.currentThread().threadId();
        sendSync(producers.get(thread % producers.size()), message(topic, number));
      });
    } else {
      count = round.pipelined(inFlight, command.most(), command.seconds(), (number, done) -> {
        var sent = producers.get(number % producers.size()).sendAsync(message(topic, number).build());
        sent.whenComplete((_, error) -> done.accept(error));
      });
    }
    round.end(count);

    admin.awaitStored(topic, storedBefore + producers.size() + count);
  }

  private void sendSync(Producer producer, MessageBuilder message) throws Exception {
    if (type == TopicMessageType.TRANSACTION) {
      var transaction = producer.beginTransaction();
      producer.send(message.build(), transaction);
      transaction.commit();
    } else {
      producer.send(message.build());
    }
  }

  /** A message is in flight until a push consumer has it. */
  void tail() throws Exception {
    String topic = Round.newName("topic");
    var producer = producers(topic).getFirst();
    var pending = new ConcurrentHashMap<String, Consumer<Throwable>>();
    var hasReceived = new AtomicBoolean();

    var consumer = PROVIDER.newPushConsumerBuilder()
        .setClientConfiguration(clients.getFirst())
        .setConsumerGroup(newGroup())
        .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
        .setMessageListener(message -> {
          hasReceived.set(true);
          var done = pending.remove(message.getProperties().getOrDefault("number", ""));
          if (done != null) {
            done.accept(null);
          }
          return ConsumeResult.SUCCESS;
        })
        .build();
    round.closeAtEnd(consumer);
    Wait.until("the consumer", PROBE_INTERVAL_MS, () -> {
      producer.send(message(topic, 0).build());
      return hasReceived.get();
    });

    round.begin();
    round.end(round.pipelined(command.number("in_flight"), command.most(), command.seconds(), (number, done) -> {
      pending.put(String.valueOf(number), done);
      var message = message(topic, number).addProperty("number", String.valueOf(number)).build();
      producer.sendAsync(message).whenComplete((_, error) -> {
        if (error != null) {
          done.accept(error);
        }
      });
    }));
  }

  /** Simple consumers of new consumer groups read the backlog in turn. Under a filter, scanned messages count. */
  void receive() throws Exception {
    int scannedPerMatch = command.has("tag") ? Messages.TAGS : 1;
    // The last quarter is left, because a call that finds the topic empty would wait.
    long most = SendLoads.ensureBacklog(round) / scannedPerMatch * 3 / 4;

    for (int pass = 0; pass < MAX_PASSES && round.secondsLeft() > 0; pass++) {
      var consumer = PROVIDER.newSimpleConsumerBuilder()
          .setClientConfiguration(clients.getFirst())
          .setConsumerGroup(newGroup())
          .setAwaitDuration(AWAIT)
          .setSubscriptionExpressions(Map.of(command.topic(), new FilterExpression(command.text("tag", "*"))))
          .build();
      round.closeAtEnd(consumer);

      round.begin();
      round.end(receiveAndAck(consumer, most) * scannedPerMatch);
    }
  }

  private long receiveAndAck(SimpleConsumer consumer, long most) throws Exception {
    var acknowledged = new AtomicLong();
    int calls = (int) Math.ceilDiv(most, RECEIVE_MESSAGES);
    round.blocking(command.number("threads"), calls, round.secondsLeft(), _ -> {
      var acks = consumer.receive(RECEIVE_MESSAGES, INVISIBLE).stream().map(consumer::ackAsync).toList();
      acks.forEach(CompletableFuture::join);
      acknowledged.addAndGet(acks.size());
    });
    return acknowledged.get();
  }

  /** Push consumers of new consumer groups read a backlog of numbered messages in turn. */
  void push() throws Exception {
    int backlog = command.number("backlog");
    admin.ensureTopic(command.topic(), command.queues(), type);
    if (admin.stored(command.topic()) == 0) {
      writeNumbered(backlog);
    }

    for (int pass = 0; pass < MAX_PASSES && round.secondsLeft() > 0; pass++) {
      var ledger = new Ledger(type == TopicMessageType.FIFO, round::fail);
      try (var consumers = new GrpcPushConsumers(clients, newGroup(), command.topic(), ledger)) {
        Wait.until("a delivery", Wait.POLL_MS, () -> ledger.deliveries() > 0);

        // The clock stops at nine tenths, because some queues are empty by then.
        long first = ledger.acknowledged();
        round.begin();
        Wait.forCount("acks", Wait.POLL_MS, backlog * 9L / 10, ledger::acknowledged);
        round.end(ledger.acknowledged() - first);

        Wait.forCount("acks", Wait.POLL_MS, backlog, ledger::acknowledged);
        consumers.checkStarted();
      } finally {
        System.err.println(command.topic() + ": " + backlog + " messages, " + ledger);
      }
    }
  }

  private void writeNumbered(int count) throws Exception {
    var producer = producers(command.topic()).getFirst();
    var latestSends = new CompletableFuture<?>[Ledger.MESSAGE_GROUPS];

    round.pipelined(command.number("in_flight"), count, Round.SET_UP_SECONDS, (number, done) -> {
      // Two sends in flight have no order, so a message group waits for its previous one.
      int messageGroup = Ledger.messageGroup(number);
      if (latestSends[messageGroup] != null) {
        latestSends[messageGroup].join();
      }

      var message = message(command.topic(), number).setBody(Ledger.numbered(body, number)).build();
      latestSends[messageGroup] = producer.sendAsync(message).whenComplete((_, error) -> done.accept(error));
    });
  }

  private List<Producer> producers(String topic) throws Exception {
    admin.ensureTopic(topic, command.queues(), type);

    var producers = new ArrayList<Producer>();
    for (var client : clients) {
      producers.add(PROVIDER.newProducerBuilder()
          .setClientConfiguration(client)
          .setTopics(topic)
          .setTransactionChecker(_ -> TransactionResolution.COMMIT)
          .build());
      round.closeAtEnd(producers.getLast());
    }
    return producers;
  }

  private MessageBuilder message(String topic, int number) {
    var message = PROVIDER.newMessageBuilder().setTopic(topic).setBody(body);
    if (type == TopicMessageType.FIFO) {
      message.setMessageGroup(Messages.key(Ledger.messageGroup(number)));
    }
    return message;
  }

  private String newGroup() throws Exception {
    return admin.createGroup(Round.newName("group"), type == TopicMessageType.FIFO);
  }
}
