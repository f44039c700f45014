import java.util.List;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;

/** Tools that act on running consumers. These scenarios need version 5. */
final class Administering {
  private Administering() {}

  static void direct(Stage stage) throws Exception {
    stage.topic(1);
    var sent = stage.producer().send(stage.message("twice"));
    var consumer = stage.consumer(stage.name);
    var received = Stage.collect(consumer);
    Stage.until("bodies", () -> Stage.bodies(received), List.of("twice"));
    String member = " -g direct -d " + consumer.buildMQClientId();
    Tools.mqadmin(stage, "queryMsgById -t direct -i " + sent.getOffsetMsgId() + member, "CR_SUCCESS");
    Stage.check("bodies", Stage.bodies(received), List.of("twice", "twice"));
    Stage.until(
        "the group has committed its offset",
        () -> {
          var row = stage.admin().examineConsumeStats(stage.name).getOffsetTable().get(sent.getMessageQueue());
          return row != null && row.getConsumerOffset() == 1;
        },
        true);
    // The command works only once in a JVM: it keeps its client after shutting it down.
    String stats = Tools.mqadmin(stage, "brokerConsumeStats -b " + stage.master());
    Stage.check("the group is listed in " + stats, stats.matches("(?s).*direct +direct .*"), true);
  }

  static void broadcastReset(Stage stage) throws Exception {
    var queue = stage.topic(1).get(0);
    stage.producer().send(stage.message("again"), queue);
    var members = List.of(stage.consumer(stage.name), stage.consumer(stage.name));
    for (var member : members) {
      Stage.call(member, "setMessageModel", "BROADCASTING");
      member.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    }
    var received = List.of(Stage.collect(members.get(0)), Stage.collect(members.get(1)));
    for (var messages : received) {
      Stage.until("bodies", () -> Stage.bodies(messages), List.of("again"));
    }
    var reset = stage.admin().resetOffsetByTimestamp(stage.name, stage.name, 1, true);
    Stage.check("the new offset", reset.get(queue), 0L);
    for (var messages : received) {
      Stage.until("bodies", () -> Stage.bodies(messages), List.of("again", "again"));
    }
  }
}
