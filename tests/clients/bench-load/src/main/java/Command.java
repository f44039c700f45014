import java.util.Random;

/** `KIND TOPIC SIZE BATCH IN_FLIGHT SECONDS MOST [SPREAD]`, as tests/bench/client.py writes it. */
record Command(
    String kind, String topic, byte[] body, int batch, int inFlight, double seconds, long most, int spread) {

  static Command parse(String[] words) {
    var body = new byte[Integer.parseInt(words[2])];
    new Random().nextBytes(body);
    return new Command(
        words[0], words[1], body, Integer.parseInt(words[3]), Integer.parseInt(words[4]),
        Double.parseDouble(words[5]), Long.parseLong(words[6]),
        words.length > 7 ? Integer.parseInt(words[7]) : 0);
  }

  /** Whether the consumer acknowledges each message, instead of committing offsets. */
  boolean acknowledges() {
    return !kind.startsWith("pull");
  }

  long millis() {
    return (long) (seconds * 1000);
  }
}
