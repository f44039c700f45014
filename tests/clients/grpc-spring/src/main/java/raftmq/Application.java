package raftmq;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.annotation.RocketMQMessageListener;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.core.RocketMQClientTemplate;
import org.apache.rocketmq.client.core.RocketMQListener;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.stereotype.Component;

/**
 * Uses the template and listeners of the starter, and prints {@code ok spring}. Needs the endpoints of
 * {@code rocketmq.producer} and {@code rocketmq.push-consumer}, the topics normal, fifo and delay, and
 * the ordered group fifo.
 */
@SpringBootApplication
public class Application {
  private static final long TIMEOUT_MS = 90_000;

  /** Records its deliveries, and fails the first one of the body "retried". */
  abstract static class Collector implements RocketMQListener {
    final List<String> received = new CopyOnWriteArrayList<>();

    @Override
    public ConsumeResult consume(MessageView message) {
      String body = StandardCharsets.UTF_8.decode(message.getBody()).toString();
      received.add(body);
      boolean fails = body.equals("retried") && message.getDeliveryAttempt() == 1;
      return fails ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
    }
  }

  @Component
  @RocketMQMessageListener(topic = "normal", consumerGroup = "normal", tag = "wanted", requestTimeout = 20)
  static class Normal extends Collector {}

  @Component
  @RocketMQMessageListener(topic = "fifo", consumerGroup = "fifo", tag = "*", requestTimeout = 20)
  static class Ordered extends Collector {}

  @Component
  @RocketMQMessageListener(topic = "delay", consumerGroup = "delay", tag = "*", requestTimeout = 20)
  static class Delayed extends Collector {}

  public static void main(String[] args) {
    int status = 1;
    try {
      var context = SpringApplication.run(Application.class, args);
      var template = context.getBean(RocketMQClientTemplate.class);
      template.syncSendNormalMessage("normal:other", "filtered out");
      template.syncSendNormalMessage("normal:wanted", "sync");
      template.syncSendNormalMessage("normal:wanted", "retried");
      template
          .asyncSendNormalMessage("normal:wanted", "async", new CompletableFuture<>())
          .get(TIMEOUT_MS, TimeUnit.MILLISECONDS);
      template.syncSendDelayMessage("delay", "delayed", Duration.ofSeconds(1));
      var numbers = IntStream.range(0, 20).mapToObj(Integer::toString).toList();
      numbers.forEach(body -> template.syncSendFifoMessage("fifo", body, "one key"));

      var normal = context.getBean(Normal.class).received;
      until(() -> normal.stream().sorted().toList(), List.of("async", "retried", "retried", "sync"));
      until(() -> context.getBean(Ordered.class).received, numbers);
      until(() -> context.getBean(Delayed.class).received, List.of("delayed"));
      System.out.println("ok spring");
      status = 0;
    } catch (Exception | AssertionError failure) {
      failure.printStackTrace();
    }
    Runtime.getRuntime().halt(status);
  }

  private static void until(Callable<Object> probe, Object expected) throws Exception {
    long end = System.currentTimeMillis() + TIMEOUT_MS;
    for (Object found = probe.call(); !expected.equals(found); found = probe.call()) {
      if (System.currentTimeMillis() > end) {
        throw new AssertionError("expected " + expected + ", found " + found);
      }
      Thread.sleep(100);
    }
  }
}
