import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/** Scenarios of Apache's mqadmin, which need its version 5. */
final class Tools {
  private Tools() {}

  /** Runs a command, which must print no exception and each of the expected texts. */
  static synchronized String mqadmin(Stage stage, String command, String... expected) {
    var captured = new ByteArrayOutputStream();
    PrintStream out = System.out;
    PrintStream err = System.err;
    try (var capture = new PrintStream(captured, true, StandardCharsets.UTF_8)) {
      System.setOut(capture);
      System.setErr(capture);
      MQAdminStartup.main0((command + " -n " + stage.nameServer).split(" "), Stage.HOOK);
    } finally {
      System.setOut(out);
      System.setErr(err);
    }
    String output = captured.toString(StandardCharsets.UTF_8);
    Stage.check(command + " printed " + output, output.matches("(?s).*Exception[:\\n].*"), false);
    for (String text : expected) {
      Stage.check(command + " printed " + output + "\nhas " + text, output.contains(text), true);
    }
    return output;
  }

  static void tour(Stage stage) throws Exception {
    var brokers = stage.admin().examineBrokerClusterInfo().getBrokerAddrTable();
    String broker = brokers.get("broker-a").getBrokerAddrs().get(0L);
    mqadmin(stage, "clusterList", "DefaultCluster", "broker-a", broker);
    mqadmin(stage, "brokerStatus -b " + broker, "putTps");
    mqadmin(stage, "getBrokerConfig -b " + broker, "broker-a");
    mqadmin(stage, "updateTopic -c DefaultCluster -t tools -r 1 -w 1", "success");
    mqadmin(stage, "updateSubGroup -c DefaultCluster -g tools -r 5", "success");
    Stage.until("a route", () -> stage.admin().examineTopicRouteInfo("tools") != null, true);
    mqadmin(stage, "topicList", "tools");
    mqadmin(stage, "topicRoute -t tools", "broker-a");
    var groups = stage.admin().getAllSubscriptionGroup(broker, 20_000).getSubscriptionGroupTable();
    Stage.check("retries", groups.get("tools").getRetryMaxTimes(), 5);
    var topics = stage.admin().getAllTopicConfig(broker, 20_000).getTopicConfigTable();
    Stage.check("queues", topics.get("tools").getWriteQueueNums(), 1);

    Message message = stage.message("looked up");
    message.setKeys("the-key");
    var sent = stage.producer().send(message);
    var consumer = stage.consumer("tools");
    var received = Stage.collect(consumer);
    Stage.until("bodies", () -> Stage.bodies(received), List.of("looked up"));
    Stage.until(
        "committed",
        () -> stage.admin().examineConsumeStats("tools").getOffsetTable().get(sent.getMessageQueue()).getConsumerOffset(),
        1L);
    String client = consumer.buildMQClientId();
    mqadmin(stage, "topicStatus -t tools", "broker-a");
    mqadmin(stage, "consumerProgress -g tools", "tools", "Diff Total: 0");
    mqadmin(stage, "consumerConnection -g tools", client, "CLUSTERING");
    mqadmin(stage, "consumerStatus -g tools -i " + client, "#Consumer Properties#");
    mqadmin(stage, "statsAll -t tools", "tools");
    mqadmin(stage, "queryMsgByKey -t tools -k the-key", sent.getMsgId());
    mqadmin(stage, "queryMsgById -t tools -i " + sent.getOffsetMsgId(), "the-key", "trackType=CONSUMED,");
    mqadmin(stage, "queryMsgByUniqueKey -t tools -i " + sent.getMsgId(), "the-key");
    String queue = " -b " + sent.getMessageQueue().getBrokerName() + " -i 0";
    mqadmin(stage, "queryMsgByOffset -t tools -o 0" + queue, "the-key");
    mqadmin(stage, "printMsg -t tools -d true", "looked up");
    mqadmin(stage, "sendMessage -t tools -p hello", "SEND_OK");
    consumer.shutdown();

    mqadmin(stage, "deleteSubGroup -c DefaultCluster -g tools", "success");
    mqadmin(stage, "deleteTopic -c DefaultCluster -t tools", "success");
    Stage.until("deleted", () -> stage.admin().fetchAllTopicList().getTopicList().contains("tools"), false);
  }

  /** Needs a super user. */
  static void users(Stage stage) {
    String at = " -c DefaultCluster";
    mqadmin(stage, "createUser -u ann -p secret-of-ann -t Normal" + at, "success");
    mqadmin(stage, "createAcl -s User:ann -r Topic:orders -a Pub,Sub -d Allow" + at, "success");
    mqadmin(stage, "getAcl -s User:ann" + at, "Topic:orders", "Allow");
    mqadmin(stage, "listAcl" + at, "User:ann");
    mqadmin(stage, "updateUser -u ann -s disable" + at, "success");
    mqadmin(stage, "getUser -u ann" + at, "disable");
    mqadmin(stage, "deleteAcl -s User:ann" + at, "success");
    Stage.check("has an ACL", mqadmin(stage, "listAcl" + at).contains("User:ann"), false);
    mqadmin(stage, "deleteUser -u ann" + at, "success");
    Stage.check("is listed", mqadmin(stage, "listUser" + at, "admin").contains("ann"), false);
  }
}
