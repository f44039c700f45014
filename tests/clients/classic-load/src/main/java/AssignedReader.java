import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;

/**
 * `AssignedReader NAMESRV TOPIC FILE`: a lite pull consumer that assigns itself the topic's queues
 * and commits nothing. While FILE exists, it assigns itself the current queues again and again.
 */
final class AssignedReader {
  private static final int INTERVAL_MS = 500;
  private static final int MAX_ROUNDS = 1200;

  private AssignedReader() {}

  public static void main(String[] arguments) throws Exception {
    var consumer = new DefaultLitePullConsumer("assigning");
    consumer.setNamesrvAddr(arguments[0]);
    consumer.setMqClientApiTimeout(20_000);
    consumer.setPollNameServerInterval(INTERVAL_MS);
    consumer.setHeartbeatBrokerInterval(INTERVAL_MS);
    consumer.setAutoCommit(false);
    consumer.start();
    consumer.assign(consumer.fetchMessageQueues(arguments[1]));
    System.out.println("ready");
    for (int round = 0; round < MAX_ROUNDS; round++) {
      consumer.poll(INTERVAL_MS).forEach(message -> System.out.println("got " + message.getBrokerName()));
      if (new java.io.File(arguments[2]).exists()) {
        consumer.assign(consumer.fetchMessageQueues(arguments[1]));
      }
    }
    System.exit(0);
  }
}
