import io.nats.client.Connection;
import io.nats.client.JetStreamManagement;
import io.nats.client.Nats;
import io.nats.client.api.StorageType;
import io.nats.client.api.StreamConfiguration;

/** Sends to NATS JetStream. The command's `servers` are the URLs of n0, n1 and n2. */
final class NatsLoads {
  private final Round round;
  private final Command command;
  private final JetStreamManagement management;

  NatsLoads(Round round) throws Exception {
    this.round = round;
    command = round.command;
    management = connect(0).jetStreamManagement();
  }

  void run() throws Exception {
    switch (command.kind()) {
      case "check", "probe" -> checkHealth();
      case "send" -> send();
      default -> throw new IllegalArgumentException("NATS has no load of the kind " + command.kind());
    }
  }

  private void checkHealth() throws Exception {
    for (String stream : management.getStreamNames()) {
      var cluster = management.getStreamInfo(stream).getClusterInfo();
      if (cluster.getLeader() == null || !cluster.getReplicas().stream().allMatch(replica -> replica.isCurrent())) {
        throw new IllegalStateException("the stream " + stream + " has not recovered");
      }
    }
  }

  /** Connects to the stream's leader, as the other clients do. */
  private void send() throws Exception {
    String topic = command.topic();
    var config = StreamConfiguration.builder().name(topic).subjects(topic).storageType(StorageType.File);
    management.addStream(config.replicas(RemotingAdmin.REPLICAS).build());

    String leader = management.getStreamInfo(topic).getClusterInfo().getLeader();
    var streams = connect(Integer.parseInt(leader.substring(1))).jetStream();
    byte[] body = Messages.body(command);
    streams.publish(topic, body);

    round.begin();
    round.end(round.pipelined(command.number("in_flight"), command.most(), command.seconds(),
        (_, done) -> streams.publishAsync(topic, body).whenComplete((_, error) -> done.accept(error))));
  }

  private Connection connect(int node) throws Exception {
    Connection connection = Nats.connect(command.list("servers").get(node));
    round.closeAtEnd(connection);
    return connection;
  }
}
