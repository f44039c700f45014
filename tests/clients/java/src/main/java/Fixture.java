import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.BooleanSupplier;
import java.util.regex.Pattern;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

/** The clients, waits and output that scenarios share. */
final class Fixture {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    /** Longer than any scenario, so nothing is redelivered by accident. */
    static final Duration INVISIBLE = Duration.ofMinutes(5);
    static final Duration AWAIT = Duration.ofSeconds(5);

    private static final Duration TIMEOUT = Duration.ofSeconds(60);
    private static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(15);
    private static final Pattern CODE = Pattern.compile("response-code=(\\d+)");

    interface Action {
        void run() throws Exception;
    }

    final Producer producer;
    private final String endpoints;

    Fixture(String endpoints) throws ClientException {
        this.endpoints = endpoints;
        producer = producer("");
    }

    ClientConfiguration configuration(String namespace) {
        return ClientConfiguration.newBuilder().setEndpoints(endpoints).setNamespace(namespace)
            .enableSsl(false).setRequestTimeout(REQUEST_TIMEOUT).build();
    }

    Producer producer(String namespace, String... topics) throws ClientException {
        return PROVIDER.newProducerBuilder().setClientConfiguration(configuration(namespace))
            .setTopics(topics).build();
    }

    SimpleConsumer simpleConsumer(String namespace, String group, String topic) throws ClientException {
        return PROVIDER.newSimpleConsumerBuilder().setClientConfiguration(configuration(namespace))
            .setConsumerGroup(group).setAwaitDuration(AWAIT)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).build();
    }

    static MessageBuilder message(String topic, String body) {
        return PROVIDER.newMessageBuilder().setTopic(topic).setBody(body.getBytes(StandardCharsets.UTF_8));
    }

    static String body(MessageView message) {
        return StandardCharsets.UTF_8.decode(message.getBody()).toString();
    }

    /** Receives and acknowledges one message at a time, until there are {@code count} or time is up. */
    static List<MessageView> consume(SimpleConsumer consumer, int count) throws ClientException {
        List<MessageView> messages = new ArrayList<>();
        long deadline = System.nanoTime() + TIMEOUT.toNanos();
        while (messages.size() < count && System.nanoTime() < deadline) {
            for (MessageView message : consumer.receive(1, INVISIBLE)) {
                consumer.ack(message);
                messages.add(message);
            }
        }
        return messages;
    }

    /** Returns at the timeout too: the outcome then shows what is missing. */
    static void await(BooleanSupplier condition) throws InterruptedException {
        long deadline = System.nanoTime() + TIMEOUT.toNanos();
        while (!condition.getAsBoolean() && System.nanoTime() < deadline) {
            Thread.sleep(50);
        }
    }

    static void saw(String name, Object outcome) {
        System.out.println("saw " + name + " -> " + outcome);
    }

    /** "ok", or the error. */
    static String attempt(Action action) {
        try {
            action.run();
            return "ok";
        } catch (Exception error) {
            return describe(error);
        }
    }

    /** The response code if there is one, else the class of the root cause. */
    static String describe(Throwable error) {
        var code = CODE.matcher(error.toString());
        if (code.find()) {
            return "code " + code.group(1);
        }
        return error.getCause() == null ? error.getClass().getSimpleName() : describe(error.getCause());
    }
}
