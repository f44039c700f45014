import java.util.stream.LongStream;

/** The latencies of all sends of one round. */
final class Latencies {
  private final LongStream.Builder nanos = LongStream.builder();
  private long count;

  void recordSince(long began) {
    record(System.nanoTime() - began);
  }

  synchronized void record(long latency) {
    nanos.add(latency);
    count++;
  }

  synchronized long count() {
    return count;
  }

  /** Further members for a JSON result. Ends the recording. */
  synchronized String json() {
    long[] sorted = nanos.build().sorted().toArray();
    return ",\"p50_ms\":" + sorted[sorted.length / 2] / 1e6
        + ",\"p99_ms\":" + sorted[(int) (count * 99 / 100)] / 1e6;
  }
}
