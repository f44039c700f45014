import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.rocketmq.client.QueryResult;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** What Apache's tools show of server settings, lite topics and stored messages. */
final class Inspecting {
  private Inspecting() {}

  static void settings(Stage stage) throws Exception {
    var admin = stage.admin();
    String master = stage.master();
    Properties shown = admin.getBrokerConfig(master);
    String keys =
        "brokerName brokerClusterName brokerId brokerRole brokerPermission flushDiskType"
            + " fileReservedTime maxMessageSize messageDelayLevel msgTraceTopicName traceOn"
            + " traceTopicEnable slaveReadEnable autoCreateTopicEnable autoCreateSubscriptionGroup"
            + " defaultTopicQueueNums transactionTimeOut transactionCheckMax regionId timerMaxDelaySec"
            + " authenticationEnabled enablePropertyFilter clientCallbackExecutorThreads";
    for (String key : keys.split(" ")) {
      stage.observe(key, () -> shown.getProperty(key));
    }
    Stage.check("listenPort", master.endsWith(":" + shown.getProperty("listenPort")), true);
    for (String change : List.of("fileReservedTime=48", "traceOn=true", "regionId=east", "deleteWhen=05")) {
      String[] parts = change.split("=");
      stage.observe(
          "update-" + parts[0],
          () -> {
            admin.updateBrokerConfig(master, properties(parts[0], parts[1]));
            Stage.until(change, () -> admin.getBrokerConfig(master).getProperty(parts[0]), parts[1]);
            return parts[1];
          });
    }
    Path directory = Files.createTempDirectory(Path.of(System.getProperty("user.home")), "export");
    Tools.mqadmin(stage, "exportConfigs -c DefaultCluster -f " + directory, "success");
    String exported = Files.readString(directory.resolve("configs.json")).replaceAll("\\s", "");
    Stage.check(exported, exported.contains("\"broker-a\":{") && exported.contains("8388608"), true);

    String port = stage.nameServer.substring(stage.nameServer.indexOf(':') + 1);
    Tools.mqadmin(stage, "getNamesrvConfig", "listenPort", port);
    stage.observe(
        "update-name-server",
        () -> {
          admin.updateNameServerConfig(properties("productEnvName", "east"), null);
          return "done";
        });
  }

  private static Properties properties(String key, String value) {
    var properties = new Properties();
    properties.setProperty(key, value);
    return properties;
  }

  static void searches(Stage stage) throws Exception {
    var queues = stage.topic(2);
    var admin = stage.admin();
    var producer = stage.producer();
    List<SendResult> sent = new ArrayList<>();
    for (int n = 0; n < 5; n++) {
      var message = stage.message("m" + n);
      message.setKeys(List.of("all", "key" + n));
      message.setTags(n == 3 ? "all" : "paid");
      sent.add(producer.send(message, queues.get(n % 2)));
    }
    String topic = stage.name;
    Stage.until("indexed", () -> bodies(search(stage, "K", "key4", 9, null)), List.of("m4"));
    stage.observe("key", () -> bodies(search(stage, "K", "all", 9, null)));
    stage.observe("newest", () -> bodies(search(stage, "K", "all", 2, null)));
    stage.observe("none", () -> bodies(search(stage, "K", "all", 0, null)));
    stage.observe("tag", () -> bodies(search(stage, "T", "paid", 9, null)));
    stage.observe("newest-of-tag", () -> bodies(search(stage, "T", "paid", 3, null)));
    stage.observe("tag-like-key", () -> bodies(search(stage, "T", "all", 9, null)));
    stage.observe("index-time", () -> search(stage, "K", "all", 1, null).getIndexLastUpdateTimestamp() > 0);
    stage.observe("too-early", () -> bodies(admin.queryMessage(topic, "all", 9, 0, 1000)));
    String[] rows = Tools.mqadmin(stage, "queryMsgByKey -t searches -k all -m 2").trim().split("\\s+");
    stage.observe("next-page", () -> bodies(search(stage, "K", "all", 2, rows[rows.length - 1])));
    stage.observe("id", () -> Stage.body(admin.queryMessage("DefaultCluster", topic, sent.get(1).getMsgId())));
    stage.observe("offset-id", () -> Stage.body(admin.viewMessage(topic, sent.get(2).getOffsetMsgId())));
    stage.observe("other-topic", () -> Stage.body(admin.viewMessage("other", sent.get(2).getOffsetMsgId())));
    MessageExt first = admin.viewMessage(topic, sent.get(0).getOffsetMsgId());
    stage.observe("earliest", () -> admin.earliestMsgStoreTime(queues.get(0)) == first.getStoreTimestamp());
  }

  private static QueryResult search(Stage stage, String index, String key, int most, String last) throws Exception {
    return stage.admin().queryMessage(null, stage.name, key, most, 0, Long.MAX_VALUE, index, last);
  }

  /** In the order of the result. */
  private static List<String> bodies(QueryResult result) {
    return result.getMessageList().stream().map(Stage::body).toList();
  }

  /** Only gRPC clients use lite topics, so here the parent stays empty. */
  static void chats(Stage stage) throws Exception {
    var admin = stage.admin();
    String master = stage.master();
    var parent = new TopicConfig("chats", 1, 1, 6);
    parent.setAttributes(new HashMap<>(Map.of("+message.type", "LITE", "+lite.topic.expiration", "60")));
    admin.createAndUpdateTopicConfig(master, parent);
    admin.createAndUpdateTopicConfig(master, new TopicConfig("plain", 1, 1, 6));
    for (String name : List.of("bound", "unbound")) {
      var group = new SubscriptionGroupConfig();
      group.setGroupName(name);
      group.setAttributes(new HashMap<>(name.equals("bound") ? Map.of("+lite.bind.topic", "chats") : Map.of()));
      admin.createAndUpdateSubscriptionGroupConfig(master, group);
    }
    Stage.until("a route", () -> admin.examineTopicRouteInfo("plain") != null, true);

    var broker = admin.getBrokerLiteInfo(master);
    stage.observe("broker", () -> List.of(broker.getCurrentLmqNum(), broker.getLiteSubscriptionCount(), broker.getTopicMeta(), broker.getGroupMeta()));
    for (String topic : List.of("chats", "plain", "absent")) {
      stage.observe(
          "parent-" + topic,
          () -> {
            var info = admin.getParentTopicInfo(master, topic);
            return List.of(info.getTtl(), info.getGroups(), info.getLmqNum(), info.getLiteTopicCount());
          });
      stage.observe(
          "topic-" + topic,
          () -> {
            var info = admin.getLiteTopicInfo(master, topic, "one");
            return List.of(info.getTopicOffset().getMaxOffset(), info.getSubscriber(), info.isShardingToBroker());
          });
    }
    for (String group : List.of("bound", "unbound")) {
      stage.observe(
          "client-" + group,
          () -> {
            var info = admin.getLiteClientInfo(master, "chats", group, "nobody");
            return info.getLiteTopicCount() + " " + info.getLiteTopicSet() + " " + info.getLastAccessTime();
          });
      for (String liteTopic : List.of("", "one")) {
        stage.observe(
            "group-" + group + liteTopic,
            () -> {
              var info = admin.getLiteGroupInfo(master, group, liteTopic, 5);
              return info.getTotalLagCount() + " " + info.getEarliestUnconsumedTimestamp() + " " + info.getLagCountTopK();
            });
      }
    }
    for (String command :
        List.of(
            "getBrokerLiteInfo -c DefaultCluster -d",
            "getParentTopicInfo -p chats",
            "getLiteTopicInfo -p chats -l one -s",
            "getLiteClientInfo -p chats -g bound -c nobody",
            "getLiteGroupInfo -p chats -g bound",
            "triggerLiteDispatch -p chats -g bound")) {
      String output = Tools.mqadmin(stage, command);
      Stage.check(command + " printed " + output, output.contains("error"), false);
    }
  }
}
