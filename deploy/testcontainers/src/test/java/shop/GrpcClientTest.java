package shop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import java.time.Duration;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.PushConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import shop.RaftMQContainer.TopicType;

/** Ordered, delayed and transactional messages with rocketmq-client-java. */
@Testcontainers
class GrpcClientTest {
  private static final ClientServiceProvider MQ = ClientServiceProvider.loadService();
  private static final long DELAY_MILLIS = 8_000;
  // The broker goes by the clock of Docker's machine.
  private static final long CLOCK_SKEW_MILLIS = 3_000;

  @Container
  static final RaftMQContainer broker = new RaftMQContainer("raftmq")
      .withTopic("accounts", TopicType.FIFO)
      .withTopic("reminders", TopicType.DELAY)
      .withTopic("payments", TopicType.TRANSACTION);

  private final Inbox inbox = new Inbox();
  private PushConsumer consumer;
  private Producer producer;

  @Test
  void orderedMessagesArriveInOrder() throws Exception {
    broker.mqadmin("updateSubGroup", "-g", "accounts-readers", "--consumeMessageOrderly", "true");
    startClients("accounts");
    var bookings = Inbox.numbered("booking", 20);

    for (var booking : bookings) {
      producer.send(message("accounts", booking).setMessageGroup("account-7").build());
    }

    assertThat(inbox.awaitBodies(bookings.size())).isEqualTo(bookings);
  }

  @Test
  void delayedMessagesArriveAtTheirTime() throws Exception {
    startClients("reminders");
    var reminders = Inbox.numbered("reminder", 5);
    long dueMillis = System.currentTimeMillis() + DELAY_MILLIS;

    for (var reminder : reminders) {
      producer.send(message("reminders", reminder).setDeliveryTimestamp(dueMillis).build());
    }

    assertThat(inbox.awaitBodies(reminders.size())).containsExactlyInAnyOrderElementsOf(reminders);
    assertThat(inbox.firstArrivalMillis()).isGreaterThanOrEqualTo(dueMillis - CLOCK_SKEW_MILLIS);
  }

  @Test
  void onlyCommittedTransactionsArrive() throws Exception {
    startClients("payments");

    var rolledBack = producer.beginTransaction();
    producer.send(message("payments", "rolled back").build(), rolledBack);
    rolledBack.rollback();

    var committed = producer.beginTransaction();
    producer.send(message("payments", "committed").build(), committed);
    committed.commit();

    var leftOpen = producer.beginTransaction();
    producer.send(message("payments", "checked").build(), leftOpen);

    assertThat(inbox.awaitBodies(2)).containsExactlyInAnyOrder("committed", "checked");
  }

  private static MessageBuilder message(String topic, String body) {
    return MQ.newMessageBuilder().setTopic(topic).setBody(body.getBytes(UTF_8));
  }

  private void startClients(String topic) throws ClientException {
    var configuration = ClientConfiguration.newBuilder()
        .setEndpoints(broker.getAddress())
        .setRequestTimeout(Duration.ofSeconds(10))
        .build();

    consumer = MQ.newPushConsumerBuilder()
        .setClientConfiguration(configuration)
        .setConsumerGroup(topic + "-readers")
        .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
        .setMessageListener(message -> {
          inbox.add(UTF_8.decode(message.getBody()).toString());
          return ConsumeResult.SUCCESS;
        })
        .build();

    producer = MQ.newProducerBuilder()
        .setClientConfiguration(configuration)
        .setTopics(topic)
        .setTransactionChecker(message -> TransactionResolution.COMMIT)
        .build();
  }

  @AfterEach
  void closeClients() throws Exception {
    if (producer != null) {
      producer.close();
    }
    if (consumer != null) {
      consumer.close();
    }
  }
}
