import java.util.stream.LongStream;

/** The latencies of all operations of one round. */
final class Latencies {
  private final LongStream.Builder nanos = LongStream.builder();

  synchronized void record(long latency) {
    nanos.add(latency);
  }

  /** Ends the recording. */
  synchronized void reportTo(Round round) {
    long[] sorted = nanos.build().sorted().toArray();
    if (sorted.length > 0) {
      round.report("p50_ms", sorted[sorted.length / 2] / 1e6);
      round.report("p99_ms", sorted[(int) (sorted.length * 99L / 100)] / 1e6);
    }
  }
}
