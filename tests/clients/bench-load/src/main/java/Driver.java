/**
 * Runs the loads of tests/bench, one round for each line of input. One JVM serves all clusters that
 * are compared, so it is equally warm for each. RocketMQ's clients keep their defaults, except for
 * timeouts, the interval of heartbeats, and the settings that a load names.
 */
final class Driver {
  private Driver() {}

  public static void main(String[] none) throws Exception {
    Round.serve(round -> {
      switch (round.command.text("library", "rocketmq")) {
        case "kafka" -> new KafkaLoads(round).run();
        case "nats" -> new NatsLoads(round).run();
        default -> runRocketMq(round);
      }
    });
  }

  private static void runRocketMq(Round round) throws Exception {
    switch (round.command.kind()) {
      case "check" -> RemotingAdmin.of(round).checkHealth();
      case "check-access" -> GrpcAccessCheck.run(round);
      case "probe" -> SendLoads.probe(round);
      case "idle" -> idle(round);

      case "send" -> SendLoads.send(round);
      case "send-unchecked" -> SendLoads.sendUnchecked(round);
      case "tail" -> LiveLoads.tail(round);
      case "delayed" -> LiveLoads.delayed(round);
      case "request" -> LiveLoads.request(round);

      case "drain" -> DrainLoads.drain(round);
      case "pop" -> DrainLoads.pop(round);
      case "retry" -> DrainLoads.retry(round);
      case "lite-pull" -> DrainLoads.litePull(round);
      case "replay" -> DrainLoads.replay(round);

      case "query-key" -> ToolLoads.queryByKey(round);
      case "query-id" -> ToolLoads.queryById(round);
      case "search-time" -> ToolLoads.searchByTime(round);
      case "max-offset" -> ToolLoads.maxOffset(round);
      case "commit-offset" -> ToolLoads.commitOffset(round);
      case "create-topics" -> ToolLoads.createTopics(round);
      case "export" -> ToolLoads.exportFile(round);
      case "import" -> ToolLoads.importFile(round);

      case "grpc-send" -> new GrpcLoads(round).send();
      case "grpc-tail" -> new GrpcLoads(round).tail();
      case "grpc-receive" -> new GrpcLoads(round).receive();
      case "grpc-push" -> new GrpcLoads(round).push();

      case "scan" -> new FrameLoads(round).scan();
      case "connections" -> new FrameLoads(round).send();
      case "idle-pulls" -> new FrameLoads(round).idlePulls();

      default -> throw new IllegalArgumentException("unknown kind of load " + round.command.kind());
    }
  }

  /** Counts milliseconds in place of messages. */
  private static void idle(Round round) throws Exception {
    round.begin();
    Thread.sleep((long) (round.command.seconds() * 1000));
    round.end(Math.round(round.elapsed() * 1000));
  }
}
