import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * The load of the migration tests, with default client settings: MoveLoad NAMESRV USER SECRET FILE.
 * It sends while FILE exists. tests/tests/migration/load.rs reads its output.
 */
public final class MoveLoad {
    private static final int KEYS = 7;
    private static final int MAX_ROUNDS = 10_000;
    private static final int MAX_QUEUE_POLLS = 1_000;
    private static RPCHook signer;
    private static Path sending;

    private interface Sender {
        /** Returns null for a request that got its reply. */
        SendResult send(Message message, int number) throws Exception;
    }

    private MoveLoad() {}

    public static void main(String[] args) throws Exception {
        System.setProperty("rocketmq.namesrv.addr", args[0]);
        signer = new AclClientRPCHook(new SessionCredentials(args[1], args[2]));
        sending = Path.of(args[3]);

        DefaultMQProducer replier = producer("replier");
        for (String topic : new String[] {"plain", "ordered", "half", "broadcast", "request"}) {
            for (int member = 0; member < 2; member++) {
                DefaultMQPushConsumer consumer = consume(topic, member, replier);
                if (topic.equals("broadcast")) {
                    awaitAllQueues(consumer, topic);
                }
            }
        }

        DefaultMQProducer producer = producer("producer");
        produce("plain", (message, number) -> {
            if (number % 10 == 1) {
                message.setDelayTimeLevel(3);
            } else if (number % 10 == 2) {
                message.getProperties().put("TIMER_DELAY_SEC", "10");
            }
            return producer.send(message);
        });
        produce("broadcast", (message, number) -> producer.send(message));
        produce("ordered", (message, number) -> producer.send(message, new SelectMessageQueueByHash(), number % KEYS));
        DefaultMQProducer requester = producer("requester");
        produce("request", (message, number) -> {
            // Longer than a rebalance, during which a queue may have no consumer.
            if (number(requester.request(message, 90_000)) != number) {
                throw new IllegalStateException("the reply to another request");
            }
            return null;
        });
        TransactionMQProducer half = new TransactionMQProducer("transactions", signer);
        half.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
                return number(message) % 3 == 0 ? LocalTransactionState.UNKNOW : LocalTransactionState.COMMIT_MESSAGE;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        half.start();
        produce("half", (message, number) -> half.sendMessageInTransaction(message, null));
        System.out.println("ready");
    }

    private static DefaultMQProducer producer(String group) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer(group, signer);
        producer.start();
        return producer;
    }

    private static int number(Message message) {
        return Integer.parseInt(new String(message.getBody(), StandardCharsets.UTF_8));
    }

    private static DefaultMQPushConsumer consume(String topic, int member, DefaultMQProducer replier) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic, signer, new AllocateMessageQueueAveragely());
        // Its start fails if a JVM that is still loading classes needs over 3 s for the first route.
        consumer.setMqClientApiTimeout(20_000);
        consumer.setInstanceName(topic + member);
        consumer.subscribe(topic, "*");
        String got = "got " + topic + " " + member + " ";
        if (topic.equals("broadcast")) {
            // The enum's package depends on the version.
            consumer.setMessageModel(Enum.valueOf(consumer.getMessageModel().getDeclaringClass(), "BROADCASTING"));
        }
        if (topic.equals("ordered")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                System.out.println(got + number(messages.get(0)));
                return ConsumeOrderlyStatus.SUCCESS;
            });
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                MessageExt message = messages.get(0);
                if (topic.equals("plain") && number(message) % 10 == 3 && message.getReconsumeTimes() == 0) {
                    return ConsumeConcurrentlyStatus.RECONSUME_LATER;
                }
                if (topic.equals("request")) {
                    try {
                        replier.send(MessageUtil.createReplyMessage(message, message.getBody()));
                    } catch (Exception error) {
                        System.out.println("failed reply " + error);
                        return ConsumeConcurrentlyStatus.RECONSUME_LATER;
                    }
                }
                System.out.println(got + number(message));
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
        }
        consumer.start();
        return consumer;
    }

    /** A new broadcast consumer starts at the end of each queue, so it skips what is sent before it has the queue. */
    @SuppressWarnings("deprecation")
    private static void awaitAllQueues(DefaultMQPushConsumer consumer, String topic) throws Exception {
        var queues = consumer.fetchSubscribeMessageQueues(topic);
        var held = consumer.getDefaultMQPushConsumerImpl().getRebalanceImpl().getProcessQueueTable().keySet();

        for (int poll = 0; !held.containsAll(queues); poll++) {
            if (poll == MAX_QUEUE_POLLS) {
                throw new IllegalStateException("the consumer of " + topic + " has only " + held);
            }
            Thread.sleep(100);
        }
    }

    private static void produce(String topic, Sender sender) {
        new Thread(() -> {
            for (int number = 0; number < MAX_ROUNDS; number++) {
                try {
                    Thread.sleep(200);
                    if (Files.exists(sending)) {
                        long began = System.currentTimeMillis();
                        byte[] body = Integer.toString(number).getBytes(StandardCharsets.UTF_8);
                        SendResult result = sender.send(new Message(topic, body), number);
                        String broker = result == null ? "-" : result.getMessageQueue().getBrokerName();
                        System.out.println("sent " + topic + " " + number + " " + broker + " " + began);
                    }
                } catch (Exception error) {
                    System.out.println("failed " + topic + " " + number + " " + error);
                }
            }
        }).start();
    }
}
