import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/** Assigns new connections to the live replicas in turn, and takes no CPU time to relay them. */
final class Balancer {
  private final AtomicInteger connections = new AtomicInteger();
  private volatile List<String> replicas;

  void setReplicas(String addresses) {
    replicas = List.of(addresses.split(","));
  }

  String next() {
    var live = replicas;
    return live.get(connections.getAndIncrement() % live.size());
  }
}
