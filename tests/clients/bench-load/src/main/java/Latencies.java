import java.util.stream.LongStream;

/** The latencies of all sends of one round. */
final class Latencies {
  private final LongStream.Builder nanos = LongStream.builder();
  private long count;

  synchronized void recordSince(long began) {
    nanos.add(System.nanoTime() - began);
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
