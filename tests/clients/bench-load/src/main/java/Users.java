import java.time.Duration;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.remoting.RPCHook;

/** The users of a cluster, if the system properties name its operator. */
final class Users {
  static final String LOAD_USER = "bench";
  static final String LOAD_SECRET = "the-secret-of-the-benchmark-loads";
  private static final String OPERATOR = System.getProperty("bench.operator");
  static final boolean ENABLED = OPERATOR != null;

  private Users() {}

  /** Signs as the super user; null without users. */
  static RPCHook operator() {
    return hook(OPERATOR, System.getProperty("bench.operatorSecret"));
  }

  /** Signs as an ordinary user, whose policy is checked; null without users. */
  static RPCHook load() {
    return hook(LOAD_USER, LOAD_SECRET);
  }

  /** Configures a gRPC client for the loads. A cluster has TLS if it has users. */
  static ClientConfiguration grpcLoad(String accessPoint) {
    return grpc(accessPoint, LOAD_SECRET);
  }

  static ClientConfiguration grpc(String accessPoint, String secret) {
    var builder = ClientConfiguration.newBuilder()
        .setEndpoints(accessPoint)
        .enableSsl(ENABLED)
        .setRequestTimeout(Duration.ofMillis(Wait.TIMEOUT_MS));
    if (ENABLED) {
      builder.setCredentialProvider(new StaticSessionCredentialsProvider(LOAD_USER, secret));
    }
    return builder.build();
  }

  private static RPCHook hook(String name, String secret) {
    return ENABLED ? new AclClientRPCHook(new SessionCredentials(name, secret)) : null;
  }
}
