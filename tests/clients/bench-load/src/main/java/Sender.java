import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.MessageQueueSelector;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** A classic producer for each client of a round. They send in the way that a command's `how` names. */
final class Sender {
  /** zlib would take all the time of larger bodies. */
  private static final int MAX_COMPRESSED_BYTES = 16 << 10;
  private static final MessageQueueSelector BY_KEY = (queues, _, key) -> queues.get((int) key % queues.size());

  final Messages messages;
  private final Round round;
  private final Command command;
  private final String how;
  private final List<DefaultMQProducer> producers = new ArrayList<>();

  /** Creates the topics if they are missing. */
  Sender(Round round, Command command, String topic) throws Exception {
    this.round = round;
    this.command = command;
    how = command.text("how", "async");
    messages = new Messages(command, topic);

    RemotingAdmin.of(round).ensureTopics(messages.topics, command.queues());
    for (String address : round.command.list("classic")) {
      producers.add(start(address));
    }
  }

  @SuppressWarnings("deprecation")
  private DefaultMQProducer start(String address) throws Exception {
    String group = Round.newName("group");
    var producer = how.equals("transactions") ? committing(group) : new DefaultMQProducer(group, Users.load());
    producer.setNamesrvAddr(address);
    producer.setSendMsgTimeout(Wait.TIMEOUT_MS);
    if (messages.body.length > MAX_COMPRESSED_BYTES) {
      producer.setCompressMsgBodyOverHowmuch(Integer.MAX_VALUE);
    }
    producer.start();
    round.closeAtEnd(producer::shutdown);

    // The first sends must wait neither for a route nor for the connection.
    var instance = producer.getDefaultMQProducerImpl().getMqClientFactory();
    messages.topics.forEach(instance::updateTopicRouteInfoFromNameServer);
    producer.maxOffset(new MessageQueue(messages.topics.getFirst(), RemotingAdmin.BROKER, 0));

    // A broker can deliver a reply only to a producer that has sent a heartbeat.
    instance.sendHeartbeatToAllBrokerWithLock();
    return producer;
  }

  private static DefaultMQProducer committing(String group) {
    var producer = new TransactionMQProducer(group, Users.load());
    producer.setTransactionListener(new TransactionListener() {
      @Override
      public LocalTransactionState executeLocalTransaction(Message message, Object unused) {
        return LocalTransactionState.COMMIT_MESSAGE;
      }

      @Override
      public LocalTransactionState checkLocalTransaction(MessageExt message) {
        return LocalTransactionState.COMMIT_MESSAGE;
      }
    });
    return producer;
  }

  DefaultMQProducer producer(int number) {
    return producers.get(number % producers.size());
  }

  /** As in an application, a thread that blocks always uses the same producer. */
  private DefaultMQProducer ownProducer() {
    return producer((int) Thread.currentThread().threadId());
  }

  /** Whether a send returns before the broker has stored its message for consumers. */
  boolean isUnconfirmed() {
    return how.equals("oneway") || how.equals("transactions");
  }

  /** Returns the number of messages sent. Batches round `most` up. */
  int send(int most, double seconds) throws Exception {
    int inFlight = command.number("in_flight");
    return switch (how) {
      case "async" -> round.pipelined(inFlight, most, seconds,
          (number, done) -> sendAsync(number, messages.make(number), done));
      case "batches" -> sendBatches(most, seconds, messages::make);
      case "sync" -> round.blocking(inFlight, most, seconds,
          number -> check(ownProducer().send(messages.make(number))));
      case "selector" -> round.blocking(inFlight, most, seconds,
          number -> check(ownProducer().send(messages.make(number), BY_KEY, number % Messages.SHARDING_KEYS)));
      case "transactions" -> round.blocking(inFlight, most, seconds,
          number -> check(ownProducer().sendMessageInTransaction(messages.make(number), null)));
      case "oneway" -> round.blocking(1, most, seconds, number -> sendOneWay(number, inFlight));
      default -> throw new IllegalArgumentException("unknown way to send: " + how);
    };
  }

  void sendAsync(int number, Message message, Consumer<Throwable> done) throws Exception {
    producer(number).send(message, callback(done));
  }

  int sendBatches(int most, double seconds, IntFunction<Message> make) throws Exception {
    int size = command.number("batch");
    int batches = round.pipelined(command.number("in_flight"), Math.ceilDiv(most, size), seconds, (number, done) -> {
      var batch = IntStream.range(size * number, size * (number + 1)).mapToObj(make).toList();
      producer(number).send(batch, callback(done));
    });
    return size * batches;
  }

  /** The last send of each window blocks, so that the sender cannot outrun the broker. */
  private void sendOneWay(int number, int window) throws Exception {
    var producer = producer(number / window);
    if (number % window == window - 1) {
      check(producer.send(messages.make(number)));
    } else {
      producer.sendOneway(messages.make(number));
    }
  }

  void sendToEachQueue(Message message) throws Exception {
    for (var queue : RemotingAdmin.queues(message.getTopic(), command.queues())) {
      // The client gives a message its id at the first send, and a broker would drop a repetition.
      var copy = new Message(message.getTopic(), message.getBody());
      copy.getProperties().putAll(message.getProperties());
      check(producer(0).send(copy, queue));
    }
  }

  private static void check(SendResult result) {
    if (result.getSendStatus() != SendStatus.SEND_OK) {
      throw new IllegalStateException(result.getSendStatus().name());
    }
  }

  private static SendCallback callback(Consumer<Throwable> done) {
    return new SendCallback() {
      @Override
      public void onSuccess(SendResult result) {
        SendStatus status = result.getSendStatus();
        done.accept(status == SendStatus.SEND_OK ? null : new IllegalStateException(status.name()));
      }

      @Override
      public void onException(Throwable error) {
        done.accept(error);
      }
    };
  }
}
