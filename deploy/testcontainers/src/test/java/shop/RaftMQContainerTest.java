package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static shop.ClassicClients.message;

import java.time.Duration;
import java.util.Map;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.junit.jupiter.api.Test;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.startupcheck.OneShotStartupCheckStrategy;
import shop.RaftMQContainer.TopicType;

/** Several containers, a second start, and a full disk. */
class RaftMQContainerTest {
  private static RaftMQContainer newBroker() {
    return new RaftMQContainer("raftmq").withTopic("orders", TopicType.NORMAL);
  }

  /** Sends ten messages, and expects the topic to hold no others. */
  private static void assertDeliversOnly(String prefix, ClassicClients clients) throws Exception {
    var producer = clients.start(new DefaultMQProducer("checkout"));
    var orders = Inbox.numbered(prefix, 10);

    for (var order : orders) {
      producer.send(message("orders", order));
    }

    assertThat(clients.consume("orders").awaitBodies(orders.size())).containsExactlyInAnyOrderElementsOf(orders);
  }

  @Test
  void twoBrokersKeepTheirMessagesApart() throws Exception {
    try (var east = newBroker(); var west = newBroker()) {
      east.start();
      west.start();

      try (var eastClients = new ClassicClients(east); var westClients = new ClassicClients(west)) {
        assertDeliversOnly("east", eastClients);
        assertDeliversOnly("west", westClients);
      }
    }
  }

  @Test
  void aSecondStartHasTheTopicsButNoMessages() throws Exception {
    try (var broker = newBroker()) {
      broker.start();
      broker.mqadmin("sendMessage", "-t", "orders", "-p", "from the first start");
      assertThatThrownBy(() -> broker.mqadmin("topicStatus", "-t", "missing")).hasMessageContaining("does not exist");

      broker.stop();
      broker.start();

      assertThat(broker.mqadmin("topicList")).contains("orders");
      try (var clients = new ClassicClients(broker)) {
        assertDeliversOnly("second", clients);
      }
    }
  }

  @Test
  void anotherContainerSendsThroughTheNetwork() throws Exception {
    try (var network = Network.newNetwork();
        var broker = newBroker().withNetwork(network).withNetworkAliases("mq");
        var application = new GenericContainer<>("raftmq")) {
      broker.start();

      // Like a classic client, mqadmin dials the advertised address.
      application.withNetwork(network)
          .withCommand("mqadmin", "sendMessage", "-n", "mq:8081", "-t", "orders", "-p", "hello")
          .withStartupCheckStrategy(new OneShotStartupCheckStrategy().withTimeout(Duration.ofSeconds(60)))
          .start();

      try (var clients = new ClassicClients(broker)) {
        assertThat(clients.consume("orders").awaitBodies(1)).containsExactly("hello");
      }
    }
  }

  @Test
  void aNearlyFullDiskIsEnough() throws Exception {
    try (var broker = newBroker().withTmpFs(Map.of("/var/lib/raftmq", "size=200m,uid=999"))) {
      broker.start();
      var leaveTenMiB = "fallocate -l $(($(df --output=avail -k . | tail -n 1) - 10240))KiB ballast";
      assertThat(broker.execInContainer("sh", "-c", leaveTenMiB).getExitCode()).isZero();

      try (var clients = new ClassicClients(broker)) {
        assertDeliversOnly("order", clients);
      }
    }
  }
}
