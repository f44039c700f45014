import java.time.Duration;
import java.util.List;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.message.MessageView;

/** Delivery order in a PRIORITY topic with four queues. */
final class Priorities {
    private static final String TOPIC = "priority";
    private static final Duration RETRY_DELAY = Duration.ofSeconds(1);

    private Priorities() {}

    static void run(Fixture fixture) throws Exception {
        // 9 exceeds the queue count, so it ranks with 3.
        send(fixture, 1, 0, 3, 2, 9, 3);
        var consumer = fixture.simpleConsumer("", "plain", TOPIC);
        Fixture.saw("priority.order", describe(Fixture.consume(consumer, 6)));

        send(fixture, 2);
        consumer.changeInvisibleDuration(consumer.receive(1, Fixture.INVISIBLE).get(0), RETRY_DELAY);
        send(fixture, 1, 3);
        // No call shows that a retry is due without delivering it.
        Thread.sleep(RETRY_DELAY.multipliedBy(3).toMillis());
        Fixture.saw("priority.retry", describe(Fixture.consume(consumer, 3)));

        var plain = Fixture.message(TOPIC, "none").build();
        Fixture.saw("priority.missing", Fixture.attempt(() -> fixture.producer.send(plain)));
    }

    private static void send(Fixture fixture, int... priorities) throws ClientException {
        for (int priority : priorities) {
            fixture.producer.send(Fixture.message(TOPIC, "p" + priority).setPriority(priority).build());
        }
    }

    /** The priority that each message reports, and its attempt after the first. */
    private static List<String> describe(List<MessageView> messages) {
        return messages.stream().map(message -> {
            int attempt = message.getDeliveryAttempt();
            return message.getPriority().map(String::valueOf).orElse("none")
                + (attempt == 1 ? "" : " attempt " + attempt);
        }).toList();
    }
}
