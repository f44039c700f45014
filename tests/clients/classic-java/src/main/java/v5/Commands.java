import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.command.MQAdminStartup;
import org.apache.rocketmq.tools.command.SubCommand;

/**
 * Every command of Apache's mqadmin, as a super user of two broker groups. It must run alone: it redirects
 * System.out.
 */
final class Commands extends MQAdminStartup {
  private static final String CLUSTER = " -c DefaultCluster";
  private static final MessageQueue QUEUE = new MessageQueue("all", "broker-a", 0);

  private final Stage stage;
  private final Set<String> ran = new TreeSet<>();
  private final String brokerA;
  private final String brokerB;
  private final Path directory = Files.createTempDirectory(Path.of(System.getProperty("user.home")), "out");
  private int failures;

  private Commands(Stage stage) throws Exception {
    this.stage = stage;
    var brokers = stage.admin().examineBrokerClusterInfo().getBrokerAddrTable();
    brokerA = brokers.get("broker-a").getBrokerAddrs().get(0L);
    brokerB = brokers.get("broker-b").getBrokerAddrs().get(0L);
  }

  static void all(Stage stage) throws Exception {
    var commands = new Commands(stage);
    commands.works("updateTopic -t RMQ_SYS_TRACE_TOPIC -r 1 -w 1" + CLUSTER, "success");
    commands.topics();
    commands.groups();
    commands.messagesAndClients();
    commands.servers();
    commands.liteTopics();
    commands.users();
    commands.absent();
    commands.deletions();
    Stage.check("failures", commands.failures, 0);
    var all = new TreeSet<>(SUB_COMMANDS.stream().map(SubCommand::commandName).toList());
    Stage.check("commands", commands.ran, all);
    Stage.check("number of commands", all.size(), 96);
  }

  private void topics() throws Exception {
    works("updateTopic -t all -r 2 -w 2" + CLUSTER, "success");
    refused("updateTopic -t compacted -a +cleanup.policy=COMPACTION" + CLUSTER, "compacted topics");
    String list = file("[{\"topicName\":\"listed\",\"readQueueNums\":3,\"writeQueueNums\":3}]");
    works("updateTopicList -f " + list + CLUSTER, "success");
    until("topicRoute -t listed -l", route("broker-a", 3, 6), route("broker-b", 3, 6));
    works("updateTopicPerm -t listed -p 4 -b " + brokerB, "success");
    until("topicRoute -t listed -l", route("broker-a", 3, 6), route("broker-b", 3, 4));
    works("topicList", "all", "listed");
    works("topicClusterList -t all", "DefaultCluster");
    works("allocateMQ -t all -i 10.0.0.1,10.0.0.2", "10.0.0.2", "broker-b");
    works("wipeWritePerm -b broker-b", "OK, 3");
    until("topicRoute -t all -l", route("broker-a", 2, 6), route("broker-b", 2, 4));
    works("addWritePerm -b broker-b", "OK, 3");
    until("topicRoute -t all -l", route("broker-b", 2, 6));

    works("updateTopic -t ordered -r 2 -w 2 -o true" + CLUSTER, "set cluster orderConf");
    works("updateOrderConf -m get -t ordered", "broker-a:2", "broker-b:2");
    works("updateKvConfig -s ORDER_TOPIC_CONFIG -k ordered -v broker-a:1", "success");
    works("updateOrderConf -m get -t ordered", "\\[broker-a:1]");
    works("deleteKvConfig -s ORDER_TOPIC_CONFIG -k ordered", "success");
    refused("updateOrderConf -m get -t ordered", "no such key");
    refused("updateKvConfig -s mine -k key -v value", "NameServers store nothing");

    works("updateStaticTopic -t static -qn 4" + CLUSTER, "new mapping");
    works("updateStaticTopic -t static -qn 6" + CLUSTER, "new mapping");
    until("topicRoute -t static -l", route("broker-a", 3, 6), route("broker-b", 3, 6));
    works("sendMessage -t static -p logical", "SEND_OK");
    works("topicStatus -t static", "__syslo__global__ +\\d +0 +1 ", "__syslo__global__ +5 ");
    refused("remappingStaticTopic -t static -b broker-a", "remapping a static topic");
  }

  private void groups() throws Exception {
    String policy = "{\"type\":\"CUSTOMIZED\",\"customizedRetryPolicy\":{\"next\":[1234]}}";
    works("updateSubGroup -g all -r 5 -p " + policy + CLUSTER, "success");
    works("getConsumerConfig -g all", "retryMaxTimes += +5", "1234", "consumeBroadcastEnable += +false");
    refused("updateSubGroup -g all -q 2" + CLUSTER, "retryQueueNums");
    String list = file("[{\"groupName\":\"listed\",\"consumeEnable\":false}]");
    works("updateSubGroupList -f " + list + CLUSTER, "success");
    works("getConsumerConfig -g listed", "consumeEnable += +false");
    works("setConsumeMode -t all -g listed -m POP" + CLUSTER, "success");
  }

  private void messagesAndClients() throws Exception {
    DefaultMQProducer producer = stage.start(new DefaultMQProducer("all", Stage.HOOK, true, null));
    Message message = stage.message("looked up");
    message.setKeys("the-key");
    SendResult sent = producer.send(message, QUEUE);
    DefaultMQPushConsumer consumer = stage.consumer("all");
    var received = Stage.collect(consumer);
    Stage.until("bodies", () -> Stage.bodies(received), List.of("looked up"));
    String client = consumer.buildMQClientId();
    until("consumerProgress -g all", "all +broker-a +0 +1 +1 ", "Diff Total: 0");
    works("topicStatus -t all", "broker-a +0 +0 +1 ", "broker-b +1 +0 +0 ");
    works("consumerConnection -g all", client, "CLUSTERING");
    works("consumerStatus -g all -i " + client, "#Consumer Properties#");
    works("producerConnection -g all -t all", producer.buildMQClientId());
    works("producer -b " + brokerA, producer.buildMQClientId());
    works("statsAll -t all", "all +all +0 ");
    works("brokerConsumeStats -b " + brokerA, "all +all +broker-a +0 +1 +1 ");
    works("queryMsgByKey -t all -k the-key", sent.getMsgId());
    works("queryMsgById -t all -i " + sent.getOffsetMsgId(), "the-key", "trackType=CONSUMED,");
    works("queryMsgByUniqueKey -t all -i " + sent.getMsgId(), "the-key");
    works("queryMsgByOffset -t all -b broker-a -i 0 -o 0", "the-key");
    until("queryMsgTraceById -i " + sent.getMsgId(), "Pub +all ");
    works("printMsg -t all -d true", "looked up");
    works("printMsgByQueue -t all -a broker-a -i 0 -p true -d true", "looked up");
    works("consumeMessage -t all -b broker-a -i 0 -o 0", "looked up");

    works("cloneGroupOffset -s all -d clone -t all", "success");
    works("consumerProgress -g clone", "all +broker-a +0 +1 +1 ");
    works("resetOffsetByTime -g all -t all -s 1000", "broker-a +0 +0\\s");
    Stage.until("consumed again", received::size, 2);
    consumer.shutdown();
    works("sendMessage -t all -p hello -b broker-a -i 0", "SEND_OK");
    works("skipAccumulatedMessage -g clone -t all", "broker-a +0 +2\\s");
    works("consumerProgress -g clone", "all +broker-a +0 +2 +2 ");
    works("checkMsgSendRT -t all -a 4", "broker-b +1 +true", "Avg RT");
    works("sendMsgStatus -b broker-b -c 2", "SEND_OK.*brokerName=broker-b");
    watch("clusterRT -a 3" + CLUSTER, "broker-a +\\S+ +3 +0 ", "broker-b +\\S+ +3 +0 ");
  }

  private void servers() throws Exception {
    works("clusterList", "broker-a +0 +" + brokerA, "broker-b +0 +" + brokerB);
    works("brokerStatus -b " + brokerA, "putTps", "msgPutTotalTodayNow +: [1-9]");
    works("updateBrokerConfig -k fileReservedTime -v 5 -b " + brokerA, "success");
    until("getBrokerConfig -b " + brokerA, "brokerName += +broker-a", "fileReservedTime += +5\\s");
    works("getNamesrvConfig", "listenPort += +" + stage.nameServer.split(":")[1]);
    refused("updateNamesrvConfig -k orderMessageEnable -v true", "orderMessageEnable");
    works("exportConfigs -f " + directory + CLUSTER, "success");
    exported("configs.json", "\"broker-a\"", "\"broker-b\"");
    works("exportMetadata -f " + directory + CLUSTER, "success");
    exported("metadata.json", "\"ordered\"", "\"retryMaxTimes\": ?5");
    works("exportMetrics -f " + directory + CLUSTER, "success");
    exported("metrics.json", "\"broker-a\"", "totalOneDayNum");
    works("cleanExpiredCQ -b " + brokerA, "success");
    works("cleanUnusedTopic -b " + brokerA, "success");
    works("deleteExpiredCommitLog -b " + brokerA, "success");
  }

  private void liteTopics() throws Exception {
    works("updateTopic -t parent -r 1 -w 1 -a +message.type=LITE" + CLUSTER, "success");
    works("updateSubGroup -g lite --attributes +lite.bind.topic=parent" + CLUSTER, "success");
    until("topicRoute -t parent -l", "broker-a", "broker-b");
    works("getBrokerLiteInfo -d -b " + brokerA, "parent", "lite");
    works("getParentTopicInfo -p parent", "broker-a", "broker-b");
    works("getLiteTopicInfo -p parent -l chat", "broker-a");
    works("getLiteGroupInfo -p parent -g lite", "Total Lag Count: 0");
    works("getLiteClientInfo -p parent -g lite -c nobody", "broker-a");
    works("triggerLiteDispatch -p parent -g lite", "broker-a +dispatched");
  }

  private void users() throws Exception {
    String atA = " -b " + brokerA;
    works("createUser -u ann -p secret-of-ann -t Normal" + CLUSTER, "success");
    works("updateUser -u ann -s disable" + atA, "success");
    works("getUser -u ann" + atA, "disable");
    works("listUser" + atA, "ann");
    works("createAcl -s User:ann -r Topic:all -a Pub -d Allow" + atA, "success");
    works("updateAcl -s User:ann -r Topic:all -a Sub -d Deny" + atA, "success");
    works("getAcl -s User:ann" + atA, "Topic:all", "Deny");
    works("listAcl" + atA, "User:ann");
    works("copyUser -f " + brokerA + " -t " + brokerB, "copy user of ann .* success");
    works("copyAcl -f " + brokerA + " -t " + brokerB, "copy acl of User:ann .* success");
    works("deleteAcl -s User:ann" + atA, "success");
    works("deleteUser -u ann" + atA, "success");
    Stage.check("is listed", works("listUser -b " + brokerB).contains("ann"), false);
  }

  /** Commands for parts that RaftMQ does not have. */
  private void absent() throws Exception {
    String atA = " -b " + brokerA;
    String controller = " -a " + stage.nameServer;
    for (String command :
        List.of(
            "haStatus" + atA,
            "resetMasterFlushOffset -o 0" + atA,
            "getBrokerEpoch -b broker-a",
            "getSyncStateSet -b broker-a" + controller,
            "getControllerMetaData" + controller,
            "getControllerConfig" + controller,
            "updateControllerConfig -k key -v value" + controller,
            "electMaster -b 1 -bn broker-a" + CLUSTER + controller,
            "cleanBrokerMetadata -bn broker-a" + CLUSTER + controller)) {
      refused(command, "Raft replaces controllers");
    }
    refused("addBroker -c " + brokerA + " -b " + file("brokerName=x"), "no broker containers");
    refused("removeBroker -c " + brokerA + " -b DefaultCluster:broker-a:0", "no broker containers");
    refused("getColdDataFlowCtrInfo" + atA, "cold data");
    refused("updateColdDataFlowCtrGroupConfig -g all -v 1" + atA, "cold data");
    refused("removeColdDataFlowCtrGroupConfig -g all" + atA, "cold data");
    refused("setCommitLogReadAheadMode -m 1" + atA, "read-ahead");
    refused("switchTimerEngine -e R" + atA, "one timer engine");
    refused("exportPopRecord" + atA, "pop records");
    refused("queryCq -t all -q 0 -i 0" + atA, "no consume queue files");
    refused("checkRocksdbCqWriteProgress" + CLUSTER, "one format");
    refused("rocksDBConfigToJson -t topics" + CLUSTER, "one format");
    // These two read RocketMQ's files, and call no server.
    refused("exportMetadataInRocksDB -t topics -p " + directory.resolve("none"), "invalid");
    refused("dumpCompactionLog -f " + directory.resolve("none"), "not exist");
  }

  private void deletions() throws Exception {
    works("deleteSubGroup -g clone -r false" + CLUSTER, "success");
    works("consumerProgress -g clone", "all +broker-a +0 +\\d+ +2 ");
    works("deleteSubGroup -g clone -r true" + CLUSTER, "success");
    works("deleteTopic -t listed" + CLUSTER, "success");
    Stage.until("deleted", () -> run("topicList").contains("\nlisted\n"), false);
    // It only starts a service in the background.
    works("startMonitoring");
  }

  /** The line of a broker in {@code topicRoute -l}. */
  private static String route(String broker, int queues, int perm) {
    return broker + " +\\{[^}]*} +" + queues + " +" + queues + " +" + perm;
  }

  private String file(String content) throws Exception {
    return Files.writeString(Files.createTempFile(directory, "in", ".json"), content).toString();
  }

  private void exported(String name, String... patterns) throws Exception {
    expect(name, Files.readString(directory.resolve(name)), patterns);
  }

  /** The command prints no error, and a match of each pattern. */
  private String works(String command, String... patterns) throws Exception {
    String output = run(command);
    if (matches(output, "(Exception[:\\n]|] error| error |] Failed)")) {
      fail(command + " printed:\n" + output);
    } else {
      expect(command, output, patterns);
    }
    return output;
  }

  private void refused(String command, String reason) throws Exception {
    expect(command, run(command), reason);
  }

  /** Repeats a command until the cluster has caught up. */
  private void until(String command, String... patterns) throws Exception {
    try {
      Stage.until(command, () -> matches(run(command), patterns), true);
    } catch (AssertionError timeout) {
      works(command, patterns);
    }
  }

  /** Runs a command that never ends until it has printed the patterns. */
  private void watch(String command, String... patterns) throws Exception {
    var output = new ByteArrayOutputStream();
    Thread thread = new Thread(() -> run(command, output));
    thread.start();
    try {
      Stage.until(command, () -> matches(output.toString(StandardCharsets.UTF_8), patterns), true);
    } catch (AssertionError timeout) {
      expect(command, output.toString(StandardCharsets.UTF_8), patterns);
    }
    Stage.until("the end of " + command, () -> { thread.interrupt(); return thread.isAlive(); }, false);
  }

  private void expect(String what, String output, String... patterns) {
    if (!matches(output, patterns)) {
      fail(what + " must have " + Arrays.toString(patterns) + ", but has:\n" + output);
    }
  }

  private void fail(String text) {
    failures++;
    System.out.println(text);
  }

  private static boolean matches(String output, String... patterns) {
    return Arrays.stream(patterns).allMatch(pattern -> output.matches("(?s).*" + pattern + ".*"));
  }

  private String run(String command) {
    var output = new ByteArrayOutputStream();
    run(command, output);
    return output.toString(StandardCharsets.UTF_8);
  }

  private void run(String command, ByteArrayOutputStream output) {
    String[] arguments = (command + " -n " + stage.nameServer).split(" ");
    ran.add(arguments[0]);
    // Commands keep state, and each run registers new ones.
    SUB_COMMANDS.clear();
    PrintStream out = System.out;
    PrintStream err = System.err;
    try (var capture = new PrintStream(output, true, StandardCharsets.UTF_8)) {
      System.setOut(capture);
      System.setErr(capture);
      main0(arguments, Stage.HOOK);
    } finally {
      System.setOut(out);
      System.setErr(err);
    }
  }
}
