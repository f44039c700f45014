import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.RemotingSerializable;

/** One command of {@link Serve}, and the reports of the client that it starts. */
record ServeCommand(Map<?, ?> fields) {
  /** The command `mqadmin` replaces System.out. */
  private static final PrintStream REPORTS = System.out;

  static ServeCommand parse(String line) {
    return new ServeCommand(RemotingSerializable.fromJson(line, Map.class));
  }

  static void report(String event, Map<String, Object> fields) {
    var line = new HashMap<>(fields);
    line.put("event", event);
    REPORTS.println(RemotingSerializable.toJson(line, false));
  }

  String client() {
    return text("client");
  }

  /** Returns null for an absent field. */
  String text(String name) {
    return (String) fields.get(name);
  }

  boolean flag(String name) {
    return Boolean.TRUE.equals(fields.get(name));
  }

  int number(String name) {
    return fields.get(name) instanceof Number number ? number.intValue() : 0;
  }

  List<String> list(String name) {
    return ((List<?>) fields.get(name)).stream().map(Object::toString).toList();
  }

  /** The filter of each topic. */
  Map<String, String> subscriptions() {
    var filters = new HashMap<String, String>();
    ((Map<?, ?>) fields.get("subscriptions")).forEach((topic, filter) -> filters.put((String) topic, (String) filter));
    return filters;
  }

  <T extends ClientConfig> T configure(T client) {
    if (text("instance") != null) {
      client.setInstanceName(text("instance"));
    }
    if (flag("vip")) {
      client.setVipChannelEnabled(true);
    }
    return client;
  }

  void reportMessage(String event, MessageExt message, boolean rejected) {
    var view = Map.of("body", new String(message.getBody(), StandardCharsets.UTF_8));
    report(event, Map.of("client", client(), "message", view, "rejected", rejected));
  }

  void reportFailure(Exception error) {
    report("failed", Map.of("client", client(), "error", error.toString()));
  }
}
