import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The settings of one round. tests/bench/loads.py explains them. */
record Command(Map<String, String> settings) {
  /** Parses `KEY=VALUE` words, which are separated by tabs. */
  static Command parse(String line) {
    var settings = new HashMap<String, String>();
    for (String word : line.split("\t")) {
      String[] parts = word.split("=", 2);
      settings.put(parts[0], parts[1]);
    }
    return new Command(settings);
  }

  boolean has(String key) {
    return settings.containsKey(key);
  }

  String text(String key) {
    if (!has(key)) {
      throw new IllegalArgumentException("the command lacks " + key);
    }
    return settings.get(key);
  }

  String text(String key, String absent) {
    return settings.getOrDefault(key, absent);
  }

  int number(String key) {
    return Integer.parseInt(text(key));
  }

  int number(String key, int absent) {
    return has(key) ? number(key) : absent;
  }

  List<String> list(String key) {
    return List.of(text(key).split(","));
  }

  String kind() {
    return text("kind");
  }

  String topic() {
    return text("topic");
  }

  int queues() {
    return number("queues", 8);
  }

  double seconds() {
    return Double.parseDouble(text("seconds"));
  }

  int most() {
    return number("most", Integer.MAX_VALUE);
  }
}
