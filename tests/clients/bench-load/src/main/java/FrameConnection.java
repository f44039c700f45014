import io.netty.bootstrap.Bootstrap;
import io.netty.channel.Channel;
import io.netty.channel.ChannelFuture;
import io.netty.channel.ChannelHandlerContext;
import io.netty.channel.ChannelInitializer;
import io.netty.channel.EventLoopGroup;
import io.netty.channel.SimpleChannelInboundHandler;
import io.netty.channel.socket.nio.NioSocketChannel;
import java.io.IOException;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.common.message.MessageClientIDSetter;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.common.sysflag.PullSysFlag;
import org.apache.rocketmq.remoting.CommandCustomHeader;
import org.apache.rocketmq.remoting.common.RemotingHelper;
import org.apache.rocketmq.remoting.netty.NettyDecoder;
import org.apache.rocketmq.remoting.netty.NettyEncoder;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.ResponseCode;
import org.apache.rocketmq.remoting.protocol.header.GetMaxOffsetRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.PullMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.SendMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.SendMessageRequestHeaderV2;

/** One connection to a broker, with the classic client's codec and none of its threads. */
final class FrameConnection extends SimpleChannelInboundHandler<RemotingCommand> {
  private static final int PULL_MESSAGES = 32;
  private static final long SUSPEND_MS = 30_000;

  private final Map<Integer, CompletableFuture<RemotingCommand>> pending = new ConcurrentHashMap<>();
  private final ChannelFuture connected;
  private final Channel channel;
  private final String group;
  private final Runnable onMembersChanged;
  private volatile boolean closed;

  FrameConnection(EventLoopGroup thread, String broker, String group) throws InterruptedException {
    this(thread, broker, group, () -> {});
    connected.sync();
  }

  /** Connects in the background. */
  FrameConnection(EventLoopGroup thread, String broker, String group, Runnable onMembersChanged) {
    this.group = group;
    this.onMembersChanged = onMembersChanged;
    connected = new Bootstrap().group(thread).channel(NioSocketChannel.class).handler(new ChannelInitializer<>() {
      @Override
      protected void initChannel(Channel opened) {
        opened.pipeline().addLast(new NettyDecoder(), new NettyEncoder(), FrameConnection.this);
      }
    }).connect(RemotingHelper.string2SocketAddress(broker));
    channel = connected.channel();
    channel.closeFuture().addListener(done -> pending.keySet().forEach(this::abort));
  }

  boolean isBroken() {
    return connected.isDone() && !channel.isActive();
  }

  /** Requests in flight never complete. */
  void close() {
    closed = true;
    channel.close().syncUninterruptibly();
  }

  CompletableFuture<RemotingCommand> send(String topic, int queue, String tag, byte[] body) {
    var header = new SendMessageRequestHeader();
    header.setProducerGroup(group);
    header.setTopic(topic);
    header.setDefaultTopic("TBW102");
    header.setDefaultTopicQueueNums(4);
    header.setQueueId(queue);
    header.setSysFlag(0);
    header.setFlag(0);
    header.setBornTimestamp(System.currentTimeMillis());
    header.setProperties(MessageDecoder.messageProperties2String(
        Map.of("UNIQ_KEY", MessageClientIDSetter.createUniqID(), "WAIT", "true", "TAGS", tag)));
    var compact = SendMessageRequestHeaderV2.createSendMessageRequestHeaderV2(header);
    return call(RequestCode.SEND_MESSAGE_V2, compact, body);
  }

  /** A long poll that also commits its offset, as a push consumer's does. */
  CompletableFuture<RemotingCommand> pull(String topic, int queue, long offset) {
    var header = pullHeader(group, topic, queue, offset);
    header.setSysFlag(PullSysFlag.buildSysFlag(offset > 0, true, true, false));
    header.setSuspendTimeoutMillis(SUSPEND_MS);
    header.setSubscription("*");
    header.setSubVersion(0L);
    return call(RequestCode.PULL_MESSAGE, header, null);
  }

  static PullMessageRequestHeader pullHeader(String group, String topic, int queue, long offset) {
    var header = new PullMessageRequestHeader();
    header.setConsumerGroup(group);
    header.setTopic(topic);
    header.setQueueId(queue);
    header.setQueueOffset(offset);
    header.setMaxMsgNums(PULL_MESSAGES);
    header.setMaxMsgBytes(Integer.MAX_VALUE);
    header.setCommitOffset(offset);
    header.setExpressionType("TAG");
    return header;
  }

  CompletableFuture<Long> maxOffset(String topic, int queue) {
    var header = new GetMaxOffsetRequestHeader();
    header.setTopic(topic);
    header.setQueueId(queue);
    return call(RequestCode.GET_MAX_OFFSET, header, null)
        .thenApply(response -> Long.parseLong(response.getExtFields().get("offset")));
  }

  CompletableFuture<RemotingCommand> call(int code, CommandCustomHeader header, byte[] body) {
    var request = RemotingCommand.createRequestCommand(code, header);
    request.setBody(body);
    var response = new CompletableFuture<RemotingCommand>();
    pending.put(request.getOpaque(), response);
    write(request);
    return response;
  }

  void oneWay(int code, CommandCustomHeader header) {
    var request = RemotingCommand.createRequestCommand(code, header);
    request.markOnewayRPC();
    write(request);
  }

  private void write(RemotingCommand request) {
    if (!connected.isDone()) {
      connected.addListener(done -> write(request));
      return;
    }
    channel.writeAndFlush(request);
    if (!channel.isActive()) {
      abort(request.getOpaque());
    }
  }

  private void abort(int opaque) {
    var response = closed ? null : pending.remove(opaque);
    if (response != null) {
      response.completeExceptionally(new IOException("connection closed"));
    }
  }

  @Override
  public void exceptionCaught(ChannelHandlerContext context, Throwable error) {
    System.err.println(error);
    context.close();
  }

  @Override
  protected void channelRead0(ChannelHandlerContext context, RemotingCommand frame) {
    if (!frame.isResponseType()) {
      if (frame.getCode() == RequestCode.NOTIFY_CONSUMER_IDS_CHANGED) {
        onMembersChanged.run();
      }
      return;
    }
    var response = pending.remove(frame.getOpaque());
    switch (frame.getCode()) {
      case ResponseCode.SUCCESS, ResponseCode.PULL_NOT_FOUND, ResponseCode.PULL_RETRY_IMMEDIATELY,
          ResponseCode.QUERY_NOT_FOUND -> response.complete(frame);
      default -> response.completeExceptionally(new MQBrokerException(frame.getCode(), frame.getRemark()));
    }
  }
}
