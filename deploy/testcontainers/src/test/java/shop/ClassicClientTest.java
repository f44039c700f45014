package shop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static shop.ClassicClients.message;

import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import shop.RaftMQContainer.TopicType;

/** Ordered, delayed and transactional messages with rocketmq-client. */
@Testcontainers
class ClassicClientTest {
  private static final long DELAY_MILLIS = 5_000;

  @Container
  static final RaftMQContainer broker = new RaftMQContainer("raftmq")
      .withEnv("RAFTMQ_TRANSACTION__TIMEOUT", "1s")
      .withTopic("accounts", TopicType.FIFO)
      .withTopic("reminders", TopicType.DELAY)
      .withTopic("payments", TopicType.TRANSACTION);

  private final ClassicClients clients = new ClassicClients(broker);

  @AfterEach
  void shutDownClients() {
    clients.close();
  }

  @Test
  void orderedMessagesArriveInOrder() throws Exception {
    var inbox = clients.consume("accounts");
    var producer = clients.start(new DefaultMQProducer("bank"));
    var bookings = Inbox.numbered("booking", 20);

    for (var booking : bookings) {
      producer.send(message("accounts", booking), new SelectMessageQueueByHash(), "account-7");
    }

    assertThat(inbox.awaitBodies(bookings.size())).isEqualTo(bookings);
  }

  @Test
  void delayedMessagesArriveAfterTheirDelay() throws Exception {
    var inbox = clients.consume("reminders");
    var producer = clients.start(new DefaultMQProducer("calendar"));
    var reminders = Inbox.numbered("reminder", 5);
    long startMillis = System.currentTimeMillis();

    for (var reminder : reminders) {
      var message = message("reminders", reminder);
      message.setDelayTimeMs(DELAY_MILLIS);
      producer.send(message);
    }

    assertThat(inbox.awaitBodies(reminders.size())).containsExactlyInAnyOrderElementsOf(reminders);
    assertThat(inbox.firstArrivalMillis() - startMillis).isGreaterThanOrEqualTo(DELAY_MILLIS);
  }

  @Test
  void onlyCommittedTransactionsArrive() throws Exception {
    var inbox = clients.consume("payments");
    var producer = new TransactionMQProducer("till");
    producer.setTransactionListener(new TransactionListener() {
      @Override
      public LocalTransactionState executeLocalTransaction(Message message, Object outcome) {
        return (LocalTransactionState) outcome;
      }

      @Override
      public LocalTransactionState checkLocalTransaction(MessageExt message) {
        boolean isRolledBack = new String(message.getBody(), UTF_8).equals("rolled back");
        return isRolledBack ? LocalTransactionState.ROLLBACK_MESSAGE : LocalTransactionState.COMMIT_MESSAGE;
      }
    });
    clients.start(producer);

    producer.sendMessageInTransaction(message("payments", "rolled back"), LocalTransactionState.ROLLBACK_MESSAGE);
    producer.sendMessageInTransaction(message("payments", "committed"), LocalTransactionState.COMMIT_MESSAGE);
    producer.sendMessageInTransaction(message("payments", "checked"), LocalTransactionState.UNKNOW);

    assertThat(inbox.awaitBodies(2)).containsExactlyInAnyOrder("committed", "checked");
  }
}
