import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import org.apache.rocketmq.remoting.netty.NettyClientConfig;
import org.apache.rocketmq.remoting.netty.NettyRemotingClient;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/** The requests of consumers one by one, with fields and bodies that the Java client never sends. */
final class ConsumerRequests implements AutoCloseable {
  private static final int TIMEOUT_MS = 20_000;
  private static final String PULL = "sysFlag=4 maxMsgNums=9 commitOffset=0 suspendTimeoutMillis=0 subVersion=0 subscription=* ";

  private final Stage stage;
  private final String master;
  private final NettyRemotingClient client = new NettyRemotingClient(new NettyClientConfig());

  /** The topic has one queue with three messages. */
  private ConsumerRequests(Stage stage) throws Exception {
    this.stage = stage;
    var queue = stage.topic(1).get(0);
    master = stage.master();
    stage.producer().send(List.of(stage.message("a"), stage.message("b"), stage.message("c")), queue);
    Stage.until("the end", () -> stage.admin().maxOffset(queue), 3L);
    client.start();
  }

  @Override
  public void close() {
    client.shutdown();
  }

  /** Fields are NAME=VALUE. In the body, $ is the scenario's name. */
  private RemotingCommand call(int code, String fields, String body) throws Exception {
    var request = RemotingCommand.createRequestCommand(code, null);
    for (String name : List.of("topic", "consumerGroup", "group")) {
      request.addExtField(name, stage.name);
    }
    for (String field : ("queueId=0 " + fields).split(" ")) {
      request.addExtField(field.split("=")[0], field.split("=")[1]);
    }
    request.setBody(body.replace("$", stage.name).getBytes(StandardCharsets.UTF_8));
    return client.invokeSync(master, request, TIMEOUT_MS);
  }

  /** Observes the response's code and offset. */
  private void observe(String what, int code, String fields, String body) {
    stage.observe(
        what,
        () -> {
          var response = call(code, fields, body);
          Map<String, String> found = new TreeMap<>(response.getExtFields() == null ? Map.of() : response.getExtFields());
          found.keySet().retainAll(List.of("offset", "nextBeginOffset"));
          return response.getCode() + " " + found.values();
        });
  }

  private void observe(String what, int code, String fields) {
    observe(what, code, fields, "");
  }

  static void heartbeats(Stage stage) throws Exception {
    String subscriptions = "'subscriptionDataSet':[{'topic':'$','subString':'t','subVersion':'5'}]";
    var forms = new TreeMap<String, String>();
    forms.put("1-ordinals", "[{'groupName':'$','consumeType':1,'messageModel':1,'consumeFromWhere':4," + subscriptions + "}]");
    forms.put("2-without-subscriptions", "[{'groupName':'$','consumeType':1,'messageModel':1,'consumeFromWhere':4}],'heartbeatFingerprint':'7','withoutSub':true");
    forms.put("3-any-case", "[{'groupName':'$','consumeType':'0','messageModel':\"BroadCasting\",'consumeFromWhere':null," + subscriptions + "}],");
    try (var it = new ConsumerRequests(stage)) {
      for (var form : forms.entrySet()) {
        it.observe(form.getKey(), 34, "", "{'clientID':7,'consumerDataSet':" + form.getValue() + "}");
        var group = stage.admin().examineConsumerConnectionInfo(stage.name, it.master);
        stage.observe(
            form.getKey() + ".group",
            () -> group.getConsumeType() + " " + group.getMessageModel() + " " + group.getConsumeFromWhere()
                + " " + new TreeSet<>(group.getSubscriptionTable().keySet()));
      }
      stage.observe("members", () -> new String(it.call(38, "", "").getBody(), StandardCharsets.UTF_8));
      String locks = "{'consumerGroup':'$','clientId':7,'onlyThisBroker':'true','mqSet':{'topic':'$','brokerName':'broker-a','queueId':'0'}}";
      stage.observe("lock", () -> new String(it.call(41, "", locks).getBody(), StandardCharsets.UTF_8));
      it.observe("unlock", 42, "", locks);
      it.observe("check-nothing", 46, "", "{'subscriptionData':null}");
      it.observe("check-unknown-type", 46, "", "{'subscriptionData':{'topic':'$','subString':'a','expressionType':'REGEX'}}");
      it.observe("mode", 401, "", "{'topic':'$','consumerGroup':'$','mode':1,'popShareQueueNum':'8'}");
      it.observe("mode-of-retries", 401, "", "{'topic':'%RETRY%$','consumerGroup':'$','mode':'POP'}");
      it.observe("mode-of-unknown-topic", 401, "", "{'topic':'absent','consumerGroup':'$','mode':'POP'}");
      it.observe("unregister", 35, "clientID=7");
      it.observe("no-members", 38, "");
    }
  }

  static void offsets(Stage stage) throws Exception {
    try (var it = new ConsumerRequests(stage)) {
      it.observe("no-offset", 14, "setZeroIfNotFound=FALSE");
      it.observe("max", 30, "committed=false");
      it.observe("max-of-unknown-queue", 30, "queueId=9");
      it.observe("upper-first", 29, "timestamp=1 boundaryType=upper");
      it.observe("upper-last", 29, "boundaryType=UPPER timestamp=" + Long.MAX_VALUE);
      it.observe("search-lite", 29, "timestamp=1 liteTopic=a");
      it.observe("pull-negative", 11, PULL + "queueOffset=-1");
      it.observe("pull-lite", 361, PULL + "queueOffset=0 liteTopic=a");
      it.observe("pull-class-filter", 11, PULL + "queueOffset=0 sysFlag=12");
      it.observe("pull-unknown-type", 11, PULL + "queueOffset=0 expressionType=REGEX");
      it.observe("pull", 361, PULL + "queueOffset=0");
      for (int offset : List.of(3, 1, 9, -1, 2)) {
        it.observe("commit-" + offset, 15, "commitOffset=" + offset);
        it.observe("commit-" + offset + ".stored", 14, "setZeroIfNotFound=false");
      }
      it.observe("reset-beyond", 222, "timestamp=0 isForce=true offset=9");
      it.observe("reset-unknown-group", 222, "timestamp=0 isForce=true group=absent");
      it.observe("reset-unknown-topic", 222, "timestamp=0 isForce=true topic=absent");
      it.observe("reset-unforced", 222, "timestamp=-1 isForce=false queueId=-1");
      it.observe("reset.commit", 15, "commitOffset=1");
      it.observe("reset.first-pull", 11, PULL + "queueOffset=3");
      it.observe("reset.second-pull", 11, PULL + "queueOffset=3");
      it.observe("reset.stored", 14, "");
    }
  }
}
