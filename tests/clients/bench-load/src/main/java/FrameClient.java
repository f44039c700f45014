import io.netty.channel.EventLoopGroup;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import java.util.function.Function;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.ResponseCode;

/** A client process with one connection, which the next request reopens if it broke. Runs on one thread. */
class FrameClient {
  static final AtomicLong FAILED_REQUESTS = new AtomicLong();
  static final long TIMEOUT_MS = 3000;
  private static final long FLOW_CONTROL_RETRY_MS = 20;
  private static final Set<String> LOGGED = ConcurrentHashMap.newKeySet();

  interface Request extends Function<FrameConnection, CompletableFuture<RemotingCommand>> {}

  private final EventLoopGroup thread;
  private final Balancer balancer;
  private FrameConnection connection;
  private boolean closed;

  FrameClient(EventLoopGroup thread, Balancer balancer) {
    this.thread = thread;
    this.balancer = balancer;
  }

  void onConnect() {}

  void onMembersChanged() {}

  final FrameConnection connection() {
    if (connection == null || connection.isBroken()) {
      connection = new FrameConnection(thread, balancer.next(), "bench", this::onMembersChanged);
      onConnect();
    }
    return connection;
  }

  /** Repeats the request until it succeeds. */
  final void call(Request request, long timeoutMs, long retryMs, Consumer<RemotingCommand> done) {
    var response = request.apply(connection()).orTimeout(timeoutMs, TimeUnit.MILLISECONDS);
    response.whenComplete((frame, error) -> after(0, () -> {
      if (error == null) {
        done.accept(frame);
        return;
      }
      FAILED_REQUESTS.incrementAndGet();
      if (LOGGED.add(error.toString())) {
        System.err.println("a request failed, and is repeated: " + error);
      }
      boolean throttled = error instanceof MQBrokerException it && it.getResponseCode() == ResponseCode.FLOW_CONTROL;
      after(throttled ? FLOW_CONTROL_RETRY_MS : retryMs, () -> call(request, timeoutMs, retryMs, done));
    }));
  }

  /** For any thread. */
  final void after(long millis, Runnable task) {
    thread.schedule(() -> {
      try {
        if (!closed) {
          task.run();
        }
      } catch (RuntimeException error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
      }
    }, millis, TimeUnit.MILLISECONDS);
  }

  /** For another thread. Ends as a killed process does, without deregistering. */
  final void close() {
    thread.submit(() -> closed = true).syncUninterruptibly();
    if (connection != null) {
      connection.close();
    }
  }
}
