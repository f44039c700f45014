package raftmq;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.spring.annotation.ConsumeMode;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQLocalRequestCallback;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionState;
import org.apache.rocketmq.spring.core.RocketMQReplyListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;
import org.springframework.stereotype.Component;

/**
 * Uses the template, listeners and transactions of the starter, and prints {@code ok spring}. Needs
 * {@code --rocketmq.name-server} and the topics plain, orderly, half, ask and pulled.
 */
@SpringBootApplication
public class Application {
  private static final long TIMEOUT_MS = 90_000;

  /** Keeps what it receives. */
  abstract static class Collector implements RocketMQListener<String> {
    final List<String> received = new CopyOnWriteArrayList<>();

    @Override
    public void onMessage(String body) {
      received.add(body);
    }

    List<String> sorted() {
      return received.stream().sorted().toList();
    }
  }

  /** Fails once, which makes a retry. */
  @Component
  @RocketMQMessageListener(
      topic = "plain",
      consumerGroup = "plain",
      selectorExpression = "wanted",
      delayLevelWhenNextConsume = 1)
  static class Plain extends Collector {
    @Override
    public void onMessage(String body) {
      super.onMessage(body);
      if (body.equals("retried") && received.indexOf(body) == received.lastIndexOf(body)) {
        throw new IllegalStateException("the first attempt fails on purpose");
      }
    }
  }

  @Component
  @RocketMQMessageListener(topic = "orderly", consumerGroup = "orderly", consumeMode = ConsumeMode.ORDERLY)
  static class Orderly extends Collector {}

  @Component
  @RocketMQMessageListener(topic = "half", consumerGroup = "half")
  static class Committed extends Collector {}

  @Component
  @RocketMQMessageListener(topic = "ask", consumerGroup = "ask")
  static class Responder implements RocketMQReplyListener<String, String> {
    @Override
    public String onMessage(String body) {
      return "re: " + body;
    }
  }

  /** The argument of a send is its local outcome; a check commits. */
  @RocketMQTransactionListener
  @SuppressWarnings("rawtypes") // The starter's interface has them.
  static class Transactions implements RocketMQLocalTransactionListener {
    final List<String> checked = new CopyOnWriteArrayList<>();

    @Override
    public RocketMQLocalTransactionState executeLocalTransaction(Message message, Object outcome) {
      return (RocketMQLocalTransactionState) outcome;
    }

    @Override
    public RocketMQLocalTransactionState checkLocalTransaction(Message message) {
      checked.add(new String((byte[]) message.getPayload(), StandardCharsets.UTF_8));
      return RocketMQLocalTransactionState.COMMIT;
    }
  }

  public static void main(String[] args) {
    int status = 1;
    try {
      var context = SpringApplication.run(Application.class, args);
      var template = context.getBean(RocketMQTemplate.class);
      for (var outcome : RocketMQLocalTransactionState.values()) {
        template.sendMessageInTransaction("half", message(outcome.name()), outcome);
      }
      sendInEveryWay(template);
      var plain = List.of("async", "batch 1", "batch 2", "delayed", "one-way", "retried", "retried", "sync");
      until(context.getBean(Plain.class)::sorted, plain);

      var numbers = IntStream.range(0, 20).mapToObj(Integer::toString).toList();
      numbers.forEach(body -> template.syncSendOrderly("orderly", body, "one key"));
      until(() -> context.getBean(Orderly.class).received, numbers);

      String reply = request(template, "hi");
      until(() -> reply, "re: hi");

      List<String> pulled = new ArrayList<>();
      template.convertAndSend("pulled", "polled");
      until(() -> pulled.addAll(template.receive(String.class, 100)) ? pulled : null, List.of("polled"));

      until(context.getBean(Committed.class)::sorted, List.of("COMMIT", "UNKNOWN"));
      until(() -> context.getBean(Transactions.class).checked.contains("UNKNOWN"), true);
      context.close();
      System.out.println("ok spring");
      status = 0;
    } catch (Exception | AssertionError failure) {
      failure.printStackTrace();
    }
    Runtime.getRuntime().halt(status);
  }

  private static void sendInEveryWay(RocketMQTemplate template) throws Exception {
    String wanted = "plain:wanted";
    template.syncSend("plain:other", "filtered out");
    template.syncSend(wanted, "sync");
    template.syncSend(wanted, "retried");
    template.syncSend(wanted, List.of(message("batch 1"), message("batch 2")));
    template.syncSendDelayTimeSeconds(wanted, "delayed", 1);
    template.sendOneWay(wanted, "one-way");
    var sent = new CompletableFuture<SendResult>();
    template.asyncSend(
        wanted,
        "async",
        new SendCallback() {
          @Override
          public void onSuccess(SendResult result) {
            sent.complete(result);
          }

          @Override
          public void onException(Throwable failure) {
            sent.completeExceptionally(failure);
          }
        });
    sent.get(TIMEOUT_MS, TimeUnit.MILLISECONDS);
  }

  /** With a callback and a key: in the other forms, client 5.3.2 stops waiting once it has sent. */
  private static String request(RocketMQTemplate template, String body) throws Exception {
    var reply = new CompletableFuture<String>();
    var callback =
        new RocketMQLocalRequestCallback<String>() {
          @Override
          public void onSuccess(String text) {
            reply.complete(text);
          }

          @Override
          public void onException(Throwable failure) {
            reply.completeExceptionally(failure);
          }
        };
    template.sendAndReceive("ask", body, callback, "a key", TIMEOUT_MS);
    return reply.get(TIMEOUT_MS, TimeUnit.MILLISECONDS);
  }

  private static Message<String> message(String body) {
    return MessageBuilder.withPayload(body).build();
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
