import apache.rocketmq.v2.AckMessageEntry;
import apache.rocketmq.v2.AckMessageRequest;
import apache.rocketmq.v2.Code;
import apache.rocketmq.v2.Message;
import apache.rocketmq.v2.MessageQueue;
import apache.rocketmq.v2.ReceiveMessageRequest;
import apache.rocketmq.v2.Resource;
import apache.rocketmq.v2.SendMessageRequest;
import apache.rocketmq.v2.Status;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.ForkJoinPool;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.java.misc.ClientId;
import org.apache.rocketmq.client.java.route.Endpoints;
import org.apache.rocketmq.client.java.rpc.RpcClientImpl;
import org.apache.rocketmq.client.java.rpc.Signature;
import org.apache.rocketmq.common.attribute.TopicMessageType;

/**
 * Verifies that an access point authenticates and authorizes sends, receive calls and acks. It makes
 * bare calls, because a whole client would already fail at its route query. The requests are
 * incomplete, so those that pass the access check change nothing.
 */
final class GrpcAccessCheck {
  private static final Duration TIMEOUT = Duration.ofSeconds(20);
  private static final ExecutorService EXECUTOR = ForkJoinPool.commonPool();
  private static final Target PERMITTED = new Target("topic-permitted", "group-permitted");
  private static final Target FORBIDDEN = new Target("forbidden-topic", "forbidden-group");

  private record Target(String topic, String group) {}

  private enum Call { SEND, RECEIVE, ACK }

  private GrpcAccessCheck() {}

  static void run(Round round) throws Exception {
    var admin = RemotingAdmin.of(round);
    for (Target target : new Target[] {PERMITTED, FORBIDDEN}) {
      admin.ensureTopic(target.topic(), 1, TopicMessageType.NORMAL);
      admin.createGroup(target.group(), false);
    }

    for (String accessPoint : Set.copyOf(round.command.list("grpc"))) {
      check(accessPoint);
    }
  }

  private static void check(String accessPoint) throws Exception {
    var user = Users.grpcLoad(accessPoint);
    var wrongSecret = Users.grpc(accessPoint, "a-wrong-secret");
    var anonymous = ClientConfiguration.newBuilder().setEndpoints(accessPoint).build();
    var forbiddenTopic = new Target(FORBIDDEN.topic(), PERMITTED.group());
    var forbiddenGroup = new Target(PERMITTED.topic(), FORBIDDEN.group());

    var rpc = new RpcClientImpl(new Endpoints(accessPoint), user.isSslEnabled());
    try {
      for (Call call : Call.values()) {
        String subject = call + " at " + accessPoint;
        Status control = status(rpc, call, user, PERMITTED);
        if (isDenied(control)) {
          throw new IllegalStateException(subject + " was denied to the user of the loads: " + control);
        }

        expectDenied(subject + " without credentials", status(rpc, call, anonymous, PERMITTED));
        expectDenied(subject + " with a wrong secret", status(rpc, call, wrongSecret, PERMITTED));
        expectDenied(subject + " for a forbidden topic", status(rpc, call, user, forbiddenTopic));
        if (call != Call.SEND) {
          expectDenied(subject + " for a forbidden consumer group", status(rpc, call, user, forbiddenGroup));
        }
      }
    } finally {
      rpc.shutdown();
    }
  }

  private static Status status(RpcClientImpl rpc, Call call, ClientConfiguration caller, Target target)
      throws Exception {
    var headers = Signature.sign(caller, new ClientId());
    var topic = Resource.newBuilder().setName(target.topic());
    var group = Resource.newBuilder().setName(target.group());

    return switch (call) {
      case SEND -> {
        var request = SendMessageRequest.newBuilder().addMessages(Message.newBuilder().setTopic(topic)).build();
        yield rpc.sendMessage(headers, request, EXECUTOR, TIMEOUT).get().getStatus();
      }
      case RECEIVE -> {
        var queue = MessageQueue.newBuilder().setTopic(topic);
        var request = ReceiveMessageRequest.newBuilder().setGroup(group).setMessageQueue(queue).build();
        var responses = rpc.receiveMessage(headers, request, EXECUTOR, TIMEOUT).get();
        yield responses.stream().filter(response -> response.hasStatus()).findFirst().orElseThrow().getStatus();
      }
      case ACK -> {
        var entry = AckMessageEntry.getDefaultInstance();
        var request = AckMessageRequest.newBuilder().setGroup(group).setTopic(topic).addEntries(entry).build();
        yield rpc.ackMessage(headers, request, EXECUTOR, TIMEOUT).get().getStatus();
      }
    };
  }

  private static void expectDenied(String subject, Status status) {
    String response = status.getCode() + " " + status.getMessage();
    if (!isDenied(status)) {
      throw new IllegalStateException(subject + " was not denied: " + response);
    }
    System.err.println(subject + ": " + response);
  }

  private static boolean isDenied(Status status) {
    return status.getCode() == Code.UNAUTHORIZED || status.getCode() == Code.FORBIDDEN;
  }
}
