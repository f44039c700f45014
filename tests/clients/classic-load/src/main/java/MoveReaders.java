import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** The clients of tests/tests/migration/evidence.rs, with short intervals: MoveReaders NAMESRV. */
public final class MoveReaders {
    private static final int INTERVAL_MS = 1000;
    private static final int MAX_ROUNDS = 3600;
    /** A lite pull consumer's report blocks one of these threads, and needs another. The default is one a core. */
    private static final int CALLBACK_THREADS = 16;

    private MoveReaders() {}

    public static void main(String[] args) throws Exception {
        System.setProperty("rocketmq.namesrv.addr", args[0]);
        System.setProperty("rocketmq.client.rebalance.waitInterval", Integer.toString(INTERVAL_MS));
        for (String topic : new String[] {"delayed", "traced"}) {
            var consumer = configure(new DefaultMQPushConsumer(topic, topic.equals("traced"), null));
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumer.subscribe(topic, "*");
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                messages.forEach(MoveReaders::print);
                return ConsumeOrderlyStatus.SUCCESS;
            });
            consumer.start();
        }
        var filtering = configure(new DefaultLitePullConsumer("filtered"));
        filtering.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        filtering.subscribe("filtered", "wanted");
        filtering.start();
        var producer = configure(new DefaultMQProducer("producer", true, null));
        producer.start();
        System.out.println("ready");
        for (int round = 0; round < MAX_ROUNDS; round++) {
            filtering.poll(INTERVAL_MS).forEach(MoveReaders::print);
            try {
                producer.send(new Message("traced", new byte[1]));
            } catch (Exception error) {
                System.out.println("failed " + error);
            }
        }
        System.exit(0);
    }

    private static <T extends ClientConfig> T configure(T client) {
        client.setMqClientApiTimeout(20_000);
        client.setClientCallbackExecutorThreads(CALLBACK_THREADS);
        client.setPollNameServerInterval(INTERVAL_MS);
        client.setHeartbeatBrokerInterval(INTERVAL_MS);
        client.setPersistConsumerOffsetInterval(INTERVAL_MS);
        return client;
    }

    private static void print(MessageExt message) {
        System.out.println("got " + message.getTopic() + " " + message.getKeys());
    }
}
