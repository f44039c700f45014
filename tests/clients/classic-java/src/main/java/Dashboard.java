import java.math.BigDecimal;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/**
 * The calls behind the pages of Apache's Dashboard 2.1, which is not published as an artifact. Like
 * it, they use the VIP channel and version 5 of the tools. Needs topic creation on use.
 */
@SuppressWarnings("deprecation") // The Dashboard uses DefaultMQPullConsumer.
final class Dashboard {
  private static final long TIMEOUT_MS = 20_000;

  private final Stage stage;
  private final String name;
  private final DefaultMQAdminExt admin;
  private final String master;
  private final MessageQueue queue;

  private Dashboard(Stage stage) throws Exception {
    this.stage = stage;
    name = stage.name;
    admin = new DefaultMQAdminExt(Stage.HOOK, TIMEOUT_MS);
    admin.setVipChannelEnabled(true);
    stage.configure(admin, admin::shutdown).start();
    master = stage.master();
    queue = new MessageQueue(name, "broker-a", 0);
  }

  static void pages(Stage stage) throws Exception {
    var dashboard = new Dashboard(stage);
    dashboard.cluster();
    dashboard.topics();
    dashboard.traffic();
    dashboard.deletion();
  }

  private void cluster() throws Exception {
    var brokers = admin.examineBrokerClusterInfo().getBrokerAddrTable().get("broker-a");
    for (String address : brokers.getBrokerAddrs().values()) {
      // RocketMQ's first response can take longer than the timeout.
      Stage.until("a version", () -> admin.fetchBrokerRuntimeStats(address).getTable().containsKey("brokerVersionDesc"), true);
      var stats = admin.fetchBrokerRuntimeStats(address).getTable();
      for (String key : List.of("putTps", "getTransferredTps", "getTotalTps")) {
        List.of(stats.get(key).split(" ")).forEach(BigDecimal::new);
      }
      for (String day : List.of("YesterdayMorning", "TodayMorning", "TodayNow")) {
        Long.parseLong(stats.get("msgPutTotal" + day));
        Long.parseLong(stats.get("msgGetTotal" + day));
      }
      Stage.check("settings", admin.getBrokerConfig(address).containsValue("broker-a"), true);
    }
    stage.observe("users", () -> Stage.call(admin, "listUser", master, ""));
    stage.observe("acls", () -> Stage.call(admin, "listAcl", master, "", ""));
  }

  private void topics() throws Exception {
    var config = new TopicConfig(name, 1, 1, 6);
    Stage.call(config, "setAttributes", Map.of("+message.type", "NORMAL"));
    admin.createAndUpdateTopicConfig(master, config);
    Stage.until("a route", () -> admin.examineTopicRouteInfo(name).getQueueDatas().size(), 1);
    Stage.check("listed", admin.fetchAllTopicList().getTopicList().contains(name), true);
    var listed = admin.getAllTopicConfig(master, TIMEOUT_MS).getTopicConfigTable().get(name);
    for (Object found : List.of(listed, Stage.call(admin, "examineTopicConfig", master, name))) {
      Stage.check("type", Stage.call(found, "getAttributes"), Map.of("message.type", "NORMAL"));
    }
    var api = stage.producer().getDefaultMQProducerImpl().getMqClientFactory().getMQClientAPIImpl();
    Stage.check("is a system topic", api.getSystemTopicList(TIMEOUT_MS).getTopicList().contains(name), false);
  }

  private void traffic() throws Exception {
    var producer = new org.apache.rocketmq.client.producer.DefaultMQProducer(name, Stage.HOOK, true, null);
    Message message = stage.message("shown");
    message.setKeys("the-key");
    String id = stage.start(producer).send(message).getMsgId();
    var consumer = stage.consumer(name);
    var received = Stage.collect(consumer);
    Stage.until("committed", this::committed, 1L);
    String client = consumer.buildMQClientId();

    var offsets = admin.examineTopicStats(name).getOffsetTable().get(queue);
    Stage.check("offsets", List.of(offsets.getMinOffset(), offsets.getMaxOffset()), List.of(0L, 1L));
    stage.observe("last-update", () -> offsets.getLastUpdateTimestamp() > 0);
    Stage.check("groups", admin.queryTopicConsumeByWho(name).getGroupList(), Set.of(name));
    for (var stat : Map.of("TOPIC_PUT_NUMS", name, "GROUP_GET_NUMS", name + "@" + name).entrySet()) {
      Stage.until(
          stat.getKey(),
          () -> admin.viewBrokerStatsData(master, stat.getKey(), stat.getValue()).getStatsMinute().getTps() >= 0,
          true);
    }
    Stage.until(
        "producers",
        () -> admin.examineProducerConnectionInfo(name, name).getConnectionSet().stream()
            .anyMatch(it -> it.getClientId().equals(producer.buildMQClientId())),
        true);
    Tools.mqadmin(stage, "producerConnection -g " + name + " -t " + name, producer.buildMQClientId());
    consumers(client);
    messages(id, client);
    Stage.until("consumed directly", received::size, 2);

    Stage.check("reset", admin.resetOffsetByTimestamp(name, name, 1, true), Map.of(queue, 0L));
    Stage.until("consumed again", received::size, 3);
    Stage.until("committed again", this::committed, 1L);
    consumer.shutdown();
    admin.resetOffsetByTimestampOld(name, name, 1, true);
    Stage.until("reset while offline", this::committed, 0L);
  }

  private long committed() throws Exception {
    return admin.examineConsumeStats(name, name).getOffsetTable().get(queue).getConsumerOffset();
  }

  private void consumers(String client) throws Exception {
    var config = admin.getAllSubscriptionGroup(master, TIMEOUT_MS).getSubscriptionGroupTable().get(name);
    stage.observe(
        "group",
        () -> List.of(config.isConsumeEnable(), config.isConsumeBroadcastEnable(), config.getRetryQueueNums(), config.getRetryMaxTimes()));
    config.setRetryMaxTimes(3);
    admin.createAndUpdateSubscriptionGroupConfig(master, config);
    Stage.check("retries", admin.examineSubscriptionGroupConfig(master, name).getRetryMaxTimes(), 3);
    var online = admin.examineConsumerConnectionInfo(name, master);
    var member = online.getConnectionSet().iterator().next();
    Stage.check("member", member.getClientId(), client);
    stage.observe(
        "connection",
        () -> List.of(online.getConsumeType(), online.getMessageModel(), online.getConsumeFromWhere(), member.getLanguage(), member.getVersion()));
    stage.observe("subscriptions", () -> new java.util.TreeSet<>(online.getSubscriptionTable().keySet()));
    var progress = admin.examineConsumeStats(name).getOffsetTable();
    stage.observe("last-consumed", () -> progress.get(queue).getLastTimestamp() > 0);
    var running = admin.getConsumerRunningInfo(name, client, true);
    Stage.check("its queue", running.getMqTable().containsKey(queue), true);
    Stage.check("its threads", running.getJstack().isEmpty(), false);
  }

  private void messages(String id, String client) throws Exception {
    long now = System.currentTimeMillis();
    Stage.until("by key", () -> Stage.bodies(admin.queryMessage(name, "the-key", 64, 0, now).getMessageList()), List.of("shown"));
    MessageExt found = admin.viewMessage(name, id);
    Stage.check("track", admin.messageTrackDetail(found).get(0).getTrackType().name(), "CONSUMED");
    Stage.until(
        "trace",
        () -> admin.queryMessage("RMQ_SYS_TRACE_TOPIC", id, 64, 0, Long.MAX_VALUE).getMessageList().isEmpty(),
        false);
    var reader = new org.apache.rocketmq.client.consumer.DefaultMQPullConsumer("TOOLS_CONSUMER", Stage.HOOK);
    stage.configure(reader, reader::shutdown).start();
    Stage.check("queues", reader.fetchSubscribeMessageQueues(name), Set.of(queue));
    var pulled = reader.pull(queue, "*", reader.searchOffset(queue, now - 3_600_000), 32);
    Stage.check("by time", Stage.bodies(pulled.getMsgFoundList()), List.of("shown"));
    var result = admin.consumeMessageDirectly(name, client, name, id);
    Stage.check("resent", result.getConsumeResult().name(), "CR_SUCCESS");
  }

  /** Deleting a group deletes its retry and dead-letter topics, whether they exist or not. */
  private void deletion() throws Exception {
    admin.deleteSubscriptionGroup(master, name, true);
    for (String topic : List.of("%RETRY%" + name, "%DLQ%" + name, name)) {
      admin.deleteTopicInBroker(Set.of(master), topic);
      Stage.call(admin, "deleteTopicInNameServer", Set.of(stage.nameServer), topic);
    }
    Stage.until("listed", () -> admin.fetchAllTopicList().getTopicList().contains(name), false);
  }
}
