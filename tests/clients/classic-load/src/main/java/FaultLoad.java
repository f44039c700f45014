import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.Semaphore;
import java.util.function.Consumer;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/**
 * `FaultLoad NAMESRV TOPIC`: a sync, an async and a selector producer, and a concurrent and an
 * orderly push consumer, all with default settings, until it is killed. The consumer groups are
 * TOPIC-push and TOPIC-orderly. The system property `group` replaces TOPIC in them, `clients`
 * selects some of the clients by name, and `accessKey` and `secretKey` are the credentials.
 *
 * <p>Prints a line for each event: `MILLISECONDS CLIENT ok BODY BROKER QUEUE OFFSET`,
 * `MILLISECONDS CLIENT commit BROKER QUEUE OFFSET`, `MILLISECONDS CLIENT unlock REQUEST_BODY` or
 * `MILLISECONDS CLIENT failed ERROR`.
 */
final class FaultLoad {
  private static final long SEND_INTERVAL_MS = 25;
  private static final int ASYNC_IN_FLIGHT = 256;
  private static final int START_ATTEMPTS = 3;
  private static final int UPDATE_CONSUMER_OFFSET = 15;
  private static final int UNLOCK_BATCH_MQ = 42;
  private static final long START = System.nanoTime();
  private static final List<String> CLIENTS =
      List.of(System.getProperty("clients", "sync,async,selector,push,orderly").split(","));
  private static final RPCHook SIGNER = System.getProperty("accessKey") == null ? null
      : new AclClientRPCHook(new SessionCredentials(System.getProperty("accessKey"), System.getProperty("secretKey")));

  private interface Send {
    void send(DefaultMQProducer producer, Message message, int number, SendCallback done) throws Exception;
  }

  private final String nameServers;
  private final String topic;
  private final String group;

  private FaultLoad(String nameServers, String topic) {
    this.nameServers = nameServers;
    this.topic = topic;
    this.group = System.getProperty("group", topic);
  }

  public static void main(String[] arguments) throws Exception {
    var load = new FaultLoad(arguments[0], arguments[1]);
    load.consume("push", consumer -> consumer.registerMessageListener(
        (MessageListenerConcurrently) (messages, context) -> {
          received("push", messages);
          return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        }));
    load.consume("orderly", consumer -> consumer.registerMessageListener(
        (MessageListenerOrderly) (messages, context) -> {
          received("orderly", messages);
          return ConsumeOrderlyStatus.SUCCESS;
        }));
    load.produce("sync", (producer, message, number, done) -> done.onSuccess(producer.send(message)));
    load.produce("async", (producer, message, number, done) -> producer.send(message, done));
    load.produce("selector", (producer, message, number, done) -> done.onSuccess(
        producer.send(message, (queues, sent, key) -> queues.get(number % queues.size()), null)));
  }

  /** On a busy machine, the first request of a JVM can time out while its classes are loaded. */
  private void consume(String name, Consumer<DefaultMQPushConsumer> addListener) throws Exception {
    if (!CLIENTS.contains(name)) {
      return;
    }
    for (int attempt = 1; ; attempt++) {
      var consumer = new DefaultMQPushConsumer(group + "-" + name, requestLogger(name), new AllocateMessageQueueAveragely());
      consumer.setNamesrvAddr(nameServers);
      consumer.subscribe(topic, "*");
      addListener.accept(consumer);
      try {
        consumer.start();
        return;
      } catch (IllegalStateException error) {
        consumer.shutdown();
        if (attempt == START_ATTEMPTS) {
          throw error;
        }
      }
    }
  }

  private RPCHook requestLogger(String name) {
    return new RPCHook() {
      @Override
      public void doBeforeRequest(String address, RemotingCommand request) {
        if (SIGNER != null) {
          SIGNER.doBeforeRequest(address, request);
        }
        if (request.getCode() == UNLOCK_BATCH_MQ) {
          print(name, "unlock " + new String(request.getBody(), StandardCharsets.UTF_8));
        }
        if (request.getCode() == UPDATE_CONSUMER_OFFSET) {
          request.makeCustomHeaderToNet();
          var fields = request.getExtFields();
          if (topic.equals(fields.get("topic"))) {
            print(name, String.join(" ", "commit", fields.get("bname"), fields.get("queueId"), fields.get("commitOffset")));
          }
        }
      }

      @Override
      public void doAfterResponse(String address, RemotingCommand request, RemotingCommand response) {}
    };
  }

  private void produce(String name, Send send) throws Exception {
    if (!CLIENTS.contains(name)) {
      return;
    }
    var producer = new DefaultMQProducer(group + "-" + name, SIGNER);
    producer.setNamesrvAddr(nameServers);
    producer.start();
    var free = new Semaphore(ASYNC_IN_FLIGHT);
    new Thread(() -> {
      for (int number = 0; ; number++) {
        String body = name + "-" + number;
        SendCallback done = callback(name, body, free);
        try {
          free.acquire();
          Thread.sleep(SEND_INTERVAL_MS);
          send.send(producer, new Message(topic, body.getBytes(StandardCharsets.UTF_8)), number, done);
        } catch (Exception error) {
          done.onException(error);
        }
      }
    }).start();
  }

  private static SendCallback callback(String name, String body, Semaphore free) {
    return new SendCallback() {
      @Override
      public void onSuccess(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) {
          onException(new IllegalStateException(result.getSendStatus().name()));
          return;
        }
        var queue = result.getMessageQueue();
        ok(name, body, queue.getBrokerName(), queue.getQueueId(), result.getQueueOffset());
        free.release();
      }

      @Override
      public void onException(Throwable error) {
        print(name, "failed " + (error + "; cause: " + error.getCause()).replace('\n', ' '));
        free.release();
      }
    };
  }

  private static void received(String name, List<MessageExt> messages) {
    for (MessageExt message : messages) {
      String body = new String(message.getBody(), StandardCharsets.UTF_8);
      ok(name, body, message.getBrokerName(), message.getQueueId(), message.getQueueOffset());
    }
  }

  private static void ok(String name, String body, String broker, int queue, long offset) {
    print(name, "ok " + body + " " + broker + " " + queue + " " + offset);
  }

  private static synchronized void print(String name, String event) {
    System.out.println((System.nanoTime() - START) / 1_000_000 + " " + name + " " + event);
  }
}
