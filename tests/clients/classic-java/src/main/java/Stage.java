import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** The clients of one scenario, whose name is also that of its topic and groups. */
final class Stage {
  private static final long TIMEOUT_MS = 60_000;
  /** A JVM that is starting on a busy machine can need more than the default 3 s. */
  private static final int SEND_TIMEOUT_MS = 20_000;

  /** In place of a NameServer's address: clients must find it by themselves. */
  private static final String UNSET = "-";
  /** The tools scenarios redirect System.out. */
  private static final java.io.PrintStream OUT = System.out;

  /** Signs requests if the properties accessKey and secretKey are set. */
  static final RPCHook HOOK =
      System.getProperty("accessKey") == null
          ? null
          : new AclClientRPCHook(
              new SessionCredentials(
                  System.getProperty("accessKey"), System.getProperty("secretKey")));

  final String nameServer;
  final String name;
  private final AtomicInteger clients = new AtomicInteger();
  private final List<Runnable> shutdowns = new ArrayList<>();
  private DefaultMQAdminExt admin;

  Stage(String nameServer, String name) {
    this.nameServer = nameServer;
    this.name = name;
  }

  /** Gives a client connections of its own. The property refreshMs times its route refreshes and heartbeats. */
  <T extends ClientConfig> T configure(T client, Runnable shutdown) {
    if (!nameServer.equals(UNSET)) {
      client.setNamesrvAddr(nameServer);
    }
    client.setInstanceName(name + clients.incrementAndGet());
    client.setMqClientApiTimeout(SEND_TIMEOUT_MS);
    client.setPollNameServerInterval(Integer.getInteger("refreshMs", client.getPollNameServerInterval()));
    client.setHeartbeatBrokerInterval(Integer.getInteger("refreshMs", client.getHeartbeatBrokerInterval()));
    shutdowns.add(shutdown);
    return client;
  }

  DefaultMQAdminExt admin() throws Exception {
    if (admin == null) {
      admin = new DefaultMQAdminExt(HOOK, SEND_TIMEOUT_MS);
      configure(admin, admin::shutdown).start();
    }
    return admin;
  }

  /** The address of the first broker group. */
  String master() throws Exception {
    return admin().examineBrokerClusterInfo().getBrokerAddrTable().get("broker-a").getBrokerAddrs().get(0L);
  }

  /** Prints {@code saw SCENARIO.WHAT -> OUTCOME}; that of a refused request is its response code. */
  void observe(String what, Callable<Object> probe) {
    Object outcome;
    try {
      outcome = probe.call();
    } catch (Exception failure) {
      outcome = failure;
      for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
        if (cause instanceof MQBrokerException refusal) {
          outcome = "code " + refusal.getResponseCode();
        } else if (cause instanceof MQClientException refusal) {
          outcome = "code " + refusal.getResponseCode();
        }
      }
    }
    OUT.println("saw " + name + "." + what + " -> " + outcome);
  }

  /** Creates the topic on every broker, and returns its queues once they have a route. */
  List<MessageQueue> topic(int queues) throws Exception {
    var brokers = admin().examineBrokerClusterInfo().getBrokerAddrTable().values();
    List<MessageQueue> all = new ArrayList<>();
    for (var broker : brokers) {
      var config = new TopicConfig(name, queues, queues, 6);
      admin().createAndUpdateTopicConfig(broker.getBrokerAddrs().get(0L), config);
      for (int id = 0; id < queues; id++) {
        all.add(new MessageQueue(name, broker.getBrokerName(), id));
      }
    }
    until("a route", () -> admin().examineTopicRouteInfo(name).getQueueDatas().size(), brokers.size());
    return all;
  }

  <T extends DefaultMQProducer> T start(T producer) throws Exception {
    producer.setSendMsgTimeout(SEND_TIMEOUT_MS);
    configure(producer, producer::shutdown).start();
    return producer;
  }

  DefaultMQProducer producer() throws Exception {
    return start(new DefaultMQProducer(name, HOOK));
  }

  /** A push consumer of all messages, which is not started yet. */
  DefaultMQPushConsumer consumer(String group) throws Exception {
    var consumer = new DefaultMQPushConsumer(group, HOOK, new AllocateMessageQueueAveragely());
    configure(consumer, consumer::shutdown).subscribe(name, "*");
    return consumer;
  }

  /** Starts a consumer, and returns the list that its messages go to. */
  static List<MessageExt> collect(DefaultMQPushConsumer consumer) throws Exception {
    List<MessageExt> received = new CopyOnWriteArrayList<>();
    consumer.registerMessageListener(
        (MessageListenerConcurrently)
            (messages, context) -> {
              received.addAll(messages);
              return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
    consumer.start();
    return received;
  }

  Message message(String body) {
    return new Message(name, body.getBytes(StandardCharsets.UTF_8));
  }

  static String body(Message message) {
    return new String(message.getBody(), StandardCharsets.UTF_8);
  }

  /** Sorted. */
  static List<String> bodies(Collection<? extends Message> messages) {
    return messages.stream().map(Stage::body).sorted().toList();
  }

  static void check(String what, Object found, Object expected) {
    if (!Objects.equals(found, expected)) {
      throw new AssertionError(what + ": expected " + expected + ", found " + found);
    }
  }

  /** Waits until a probe returns the expected value; an exception counts as another value. */
  static void until(String what, Callable<Object> probe, Object expected) throws Exception {
    long end = System.currentTimeMillis() + TIMEOUT_MS;
    Object found;
    do {
      try {
        found = probe.call();
      } catch (Exception failure) {
        found = failure;
      }
      if (expected.equals(found)) {
        return;
      }
      Thread.sleep(100);
    } while (System.currentTimeMillis() < end);
    check(what, found, expected);
  }

  /** Calls a method that only one client version has, or whose types moved between them. */
  static Object call(Object target, String method, Object... arguments) throws Exception {
    for (var candidate : target.getClass().getMethods()) {
      if (candidate.getName().equals(method) && candidate.getParameterCount() == arguments.length) {
        Class<?> first = arguments.length == 0 ? Object.class : candidate.getParameterTypes()[0];
        if (first.isEnum()) {
          arguments[0] = first.getField((String) arguments[0]).get(null);
        }
        return candidate.invoke(target, arguments);
      }
    }
    throw new NoSuchMethodException(method);
  }

  void shutdown() {
    shutdowns.forEach(Runnable::run);
  }
}
