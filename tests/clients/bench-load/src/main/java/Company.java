import io.netty.channel.EventLoopGroup;
import io.netty.channel.nio.NioEventLoopGroup;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import org.apache.rocketmq.common.constant.PermName;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.header.CreateTopicRequestHeader;

/** The phases of tests/bench/company.py. The consumers and the sender keep running between them. */
final class Company {
  static final int QUEUES = 8;
  private static final int GROUPS_PER_PROCESS = 20;
  private static final int BODY_BYTES = 1024;
  private static final long SEND_INTERVAL_NANOS = 5_000_000;
  private static final long SEND_RETRY_MS = 200;
  private static final int SET_UP_IN_FLIGHT = 64;
  private static final long SETTLE_MS = 5000;
  /** Longer than a pull's timeout, and than the interval of heartbeats. */
  private static final long TIMEOUT_MS = 45_000;
  private static final EventLoopGroup SEND_THREAD = new NioEventLoopGroup(1);
  private static final EventLoopGroup PULL_THREAD = new NioEventLoopGroup(1);

  private record Sent(long due, CompletableFuture<Void> acknowledged, CompletableFuture<Long> delivered) {
    /** A lower bound, if the message has not arrived. */
    long latency() {
      return delivered.getNow(System.nanoTime()) - due;
    }
  }

  private final Balancer balancer = new Balancer();
  private final List<FrameClient> producers =
      IntStream.range(0, RemotingAdmin.REPLICAS).mapToObj(i -> new FrameClient(SEND_THREAD, balancer)).toList();
  private final List<ConsumerProcess> consumers = new ArrayList<>();
  /** A body begins with its index here. */
  private final List<Sent> messages = new ArrayList<>();
  private final Random random = new Random(0);
  private List<String> topics;
  private boolean finished;
  private long duplicates;

  public static void main(String[] none) throws Exception {
    Round.serve(new Company()::run);
  }

  private void run(Round round) throws Exception {
    var command = round.command;
    if (command.has("replicas")) {
      balancer.setReplicas(command.text("replicas"));
    }

    switch (command.kind()) {
      case "topics" -> createTopics(command.number("topics"));
      case "start" -> start();
      case "steady" -> steady(round);
      case "failover" -> recover(round, () -> {});
      case "restart" -> recover(round, () -> startConsumers(0));
      case "finish" -> finish(round);
      default -> throw new IllegalArgumentException("unknown phase " + command.kind());
    }
  }

  private void disconnect() {
    consumers.forEach(FrameClient::close);
    consumers.clear();
  }

  private void createTopics(int count) throws Exception {
    topics = IntStream.range(0, count).mapToObj(i -> "topic-" + i).toList();
    var admin = new FrameClient(SEND_THREAD, balancer);
    concurrently(count, i -> {
      var header = new CreateTopicRequestHeader();
      header.setTopic(topics.get(i));
      header.setDefaultTopic("TBW102");
      header.setReadQueueNums(QUEUES);
      header.setWriteQueueNums(QUEUES);
      header.setPerm(PermName.PERM_READ | PermName.PERM_WRITE);
      header.setTopicFilterType("SINGLE_TAG");
      return submit(admin, it -> it.call(RequestCode.UPDATE_AND_CREATE_TOPIC, header, null), TIMEOUT_MS);
    });
    admin.close();
  }

  private void start() throws Exception {
    // A pull commits only an offset above 0.
    concurrently(topics.size() * QUEUES, i -> sendTo(i, System.nanoTime()).acknowledged());
    var first = sentSince(0);
    // Over this time, so that the pulls do not expire together.
    startConsumers(ConsumerProcess.SUSPEND_MS);
    sendPaced(System.nanoTime());
    Thread.sleep(ConsumerProcess.SUSPEND_MS);
    awaitDelivery(first);
    Thread.sleep(SETTLE_MS);
  }

  private void sendPaced(long due) {
    SEND_THREAD.schedule(() -> {
      if (!finished) {
        sendTo(random.nextInt(topics.size() * QUEUES), due);
        sendPaced(due + SEND_INTERVAL_NANOS);
      }
    }, due - System.nanoTime(), TimeUnit.NANOSECONDS);
  }

  private void startConsumers(long rampMs) {
    disconnect();
    for (int first = 0; first < topics.size(); first += GROUPS_PER_PROCESS) {
      var own = topics.subList(first, Math.min(first + GROUPS_PER_PROCESS, topics.size()));
      var process = new ConsumerProcess(PULL_THREAD, balancer, own, this::receive);
      consumers.add(process);
      process.start((double) (first + own.size()) / topics.size(), rampMs);
    }
  }

  private void steady(Round round) throws Exception {
    int first = sentCount();
    FrameClient.FAILED_REQUESTS.set(0);
    round.begin();
    TimeUnit.SECONDS.sleep(round.command.number("seconds"));
    var sent = sentSince(first);
    round.end(sent.size());
    round.report("failed", FrameClient.FAILED_REQUESTS.get());

    awaitDelivery(sent);
    var latencies = new Latencies();
    sent.forEach(message -> latencies.record(message.latency()));
    latencies.reportTo(round);
  }

  /** Each process gets a probe, in the queue that it starts last. */
  private void recover(Round round, Runnable fault) throws Exception {
    long began = System.nanoTime();
    int first = sentCount();
    fault.run();
    var probes = IntStream.rangeClosed(1, consumers.size())
        .mapToObj(i -> sendTo(Math.min(i * GROUPS_PER_PROCESS, topics.size()) * QUEUES - 1, began)).toList();
    round.report("resumed", slowestSeconds(probes));

    Thread.sleep(SETTLE_MS);
    round.report("slowest", slowestSeconds(sentSince(first)));
  }

  private void finish(Round round) {
    SEND_THREAD.submit(() -> finished = true).syncUninterruptibly();
    var sent = sentSince(0);
    awaitDelivery(sent);
    disconnect();
    var acknowledged = sent.stream().filter(it -> it.acknowledged().isDone()).toList();
    long missing = acknowledged.stream().filter(it -> !it.delivered().isDone()).count();

    round.report("sent", sent.size());
    round.report("acknowledged", acknowledged.size());
    round.report("duplicated", duplicates);
    round.report("missing", missing);
  }

  /** Queues are numbered across all topics. */
  private synchronized Sent sendTo(int queue, long due) {
    var body = new byte[BODY_BYTES];
    random.nextBytes(body);
    ByteBuffer.wrap(body).putInt(messages.size());
    var acknowledged = submit(producers.get(messages.size() % producers.size()),
        it -> it.send(topics.get(queue / QUEUES), queue % QUEUES, "tag", body), FrameClient.TIMEOUT_MS);
    var sent = new Sent(due, acknowledged, new CompletableFuture<>());
    messages.add(sent);
    return sent;
  }

  private synchronized void receive(byte[] body) {
    if (!messages.get(ByteBuffer.wrap(body).getInt()).delivered().complete(System.nanoTime())) {
      duplicates++;
    }
  }

  private synchronized int sentCount() {
    return messages.size();
  }

  private synchronized List<Sent> sentSince(int first) {
    return List.copyOf(messages.subList(first, messages.size()));
  }

  private static CompletableFuture<Void> submit(FrameClient client, FrameClient.Request request, long timeoutMs) {
    var done = new CompletableFuture<Void>();
    client.after(0, () -> client.call(request, timeoutMs, SEND_RETRY_MS, response -> done.complete(null)));
    return done;
  }

  private static double slowestSeconds(List<Sent> sent) {
    return awaitDelivery(sent) ? sent.stream().mapToLong(Sent::latency).max().orElseThrow() / 1e9
        : Double.POSITIVE_INFINITY;
  }

  /** False after the timeout. */
  private static boolean awaitDelivery(List<Sent> sent) {
    var each = sent.stream().map(it -> CompletableFuture.allOf(it.acknowledged(), it.delivered()));
    return CompletableFuture.allOf(each.toArray(CompletableFuture<?>[]::new))
        .thenApply(all -> true).completeOnTimeout(false, TIMEOUT_MS, TimeUnit.MILLISECONDS).join();
  }

  private static void concurrently(int count, IntFunction<CompletableFuture<Void>> request) throws Exception {
    var free = new Semaphore(SET_UP_IN_FLIGHT);
    for (int i = 0; i < count + SET_UP_IN_FLIGHT; i++) {
      if (!free.tryAcquire(TIMEOUT_MS, TimeUnit.MILLISECONDS)) {
        throw new TimeoutException("set-up requests do not succeed");
      }
      if (i < count) {
        request.apply(i).thenRun(free::release);
      }
    }
  }
}
