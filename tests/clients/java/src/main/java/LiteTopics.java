import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.ConsumeResultSuspend;
import org.apache.rocketmq.client.apis.consumer.LitePushConsumer;
import org.apache.rocketmq.client.apis.consumer.LiteSimpleConsumer;
import org.apache.rocketmq.client.apis.consumer.MessageListener;
import org.apache.rocketmq.client.apis.consumer.OffsetOption;
import org.apache.rocketmq.client.apis.message.MessageView;

/**
 * Lite topics of the parent topic "lite". The groups "shared" and "exclusive" are bound to it; the
 * second has a client quota of 2. Each scenario has its own lite topics, whose bodies count from 0.
 */
final class LiteTopics {
    private static final String PARENT = "lite";
    /** Time for acks to arrive, and for deliveries that must not happen to show. */
    private static final long SETTLE_MS = 2_000;
    /** The client logs the server's reason, but throws an unrelated exception. */
    private static final String REFUSED = "refused at start";

    private interface Subscription {
        void change(String liteTopic) throws ClientException;
    }

    /** A listener that records its deliveries. */
    private static final class Inbox implements MessageListener {
        private final List<MessageView> messages = new CopyOnWriteArrayList<>();

        @Override
        public ConsumeResult consume(MessageView message) {
            messages.add(message);
            return ConsumeResult.SUCCESS;
        }

        List<Integer> of(String liteTopic) {
            return messages.stream().filter(message -> liteTopic.equals(message.getLiteTopic().orElse("")))
                .map(message -> Integer.valueOf(Fixture.body(message))).toList();
        }

        void await(String liteTopic, int body) throws InterruptedException {
            Fixture.await(() -> of(liteTopic).contains(body));
        }
    }

    private LiteTopics() {}

    private static void send(Fixture fixture, String liteTopic, int... bodies) throws ClientException {
        for (int body : bodies) {
            fixture.producer.send(Fixture.message(PARENT, String.valueOf(body)).setLiteTopic(liteTopic).build());
        }
    }

    private static LitePushConsumer start(Fixture fixture, String group, String topic, MessageListener listener)
        throws ClientException {
        return Fixture.PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(fixture.configuration(""))
            .setConsumerGroup(group).bindTopic(topic).setMessageListener(listener).build();
    }

    static void pushConsumer(Fixture fixture) throws Exception {
        var inbox = new Inbox();
        var consumer = start(fixture, "shared", PARENT, inbox);
        subscriptions(fixture, "push", inbox, consumer::subscribeLite, consumer::unsubscribeLite);
    }

    static void simpleConsumer(Fixture fixture) throws Exception {
        var inbox = new Inbox();
        LiteSimpleConsumer consumer;
        try {
            consumer = Fixture.PROVIDER.newLiteSimpleConsumerBuilder()
                .setClientConfiguration(fixture.configuration("")).setConsumerGroup("shared").bindTopic(PARENT)
                .setAwaitDuration(Fixture.AWAIT).build();
        } catch (IllegalStateException refused) {
            Fixture.saw("simple", REFUSED);
            return;
        }
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> {
            try {
                for (MessageView message : consumer.receive(4, Fixture.INVISIBLE)) {
                    inbox.consume(message);
                    consumer.ack(message);
                }
            } catch (ClientException error) {
                Fixture.saw("simple.receive", Fixture.describe(error));
            }
        }, 0, 10, TimeUnit.MILLISECONDS);
        subscriptions(fixture, "simple", inbox, consumer::subscribeLite, consumer::unsubscribeLite);
    }

    /** Subscribes to a and b but not c, then leaves a and returns to it. */
    private static void subscriptions(
        Fixture fixture, String name, Inbox inbox, Subscription subscribe, Subscription unsubscribe)
        throws Exception {
        String a = name + "-a";
        String b = name + "-b";
        String c = name + "-c";
        subscribe.change(a);
        subscribe.change(b);
        for (int body = 0; body < 5; body++) {
            for (String liteTopic : List.of(c, a, b)) {
                send(fixture, liteTopic, body);
            }
        }
        inbox.await(a, 4);
        inbox.await(b, 4);
        Thread.sleep(SETTLE_MS);
        Fixture.saw(name + ".subscribed", inbox.of(a) + " " + inbox.of(b));
        Fixture.saw(name + ".not-subscribed", inbox.of(c));

        inbox.messages.clear();
        unsubscribe.change(a);
        send(fixture, a, 5);
        send(fixture, b, 5);
        inbox.await(b, 5);
        Thread.sleep(SETTLE_MS);
        Fixture.saw(name + ".first-unsubscribed", inbox.of(a) + " " + inbox.of(b));
        subscribe.change(a);
        inbox.await(a, 5);
        Fixture.saw(name + ".resubscribed", inbox.of(a));
    }

    /**
     * Subscribes with each option when 0 to 5 are stored, then sends 6. The group has consumed 0 to 3 of
     * the "resumed" lite topics, and nothing of the "new" ones. The timestamp lies between 4 and 5.
     */
    static void offsetOptions(Fixture fixture) throws Exception {
        var inbox = new Inbox();
        var consumer = start(fixture, "shared", PARENT, inbox);
        Map<String, OffsetOption> options = new LinkedHashMap<>();
        options.put("default", null);
        options.put("last", OffsetOption.LAST_OFFSET);
        options.put("min", OffsetOption.MIN_OFFSET);
        options.put("max", OffsetOption.MAX_OFFSET);
        options.put("at-1", OffsetOption.ofOffset(1));
        options.put("tail-2", OffsetOption.ofTailN(2));
        options.put("timestamp", null);
        for (String option : options.keySet()) {
            consumer.subscribeLite("resumed-" + option);
            send(fixture, "resumed-" + option, 0, 1, 2, 3);
            send(fixture, "new-" + option, 0, 1, 2, 3, 4);
        }
        Fixture.await(() -> inbox.messages.size() >= 4 * options.size());
        Thread.sleep(SETTLE_MS);
        for (String option : options.keySet()) {
            consumer.unsubscribeLite("resumed-" + option);
            send(fixture, "resumed-" + option, 4);
        }
        inbox.messages.clear();
        Thread.sleep(100);
        options.put("timestamp", OffsetOption.ofTimestamp(System.currentTimeMillis()));
        Thread.sleep(100);

        Map<String, OffsetOption> liteTopics = new LinkedHashMap<>();
        options.forEach((name, option) -> {
            liteTopics.put("new-" + name, option);
            liteTopics.put("resumed-" + name, option);
        });
        for (String liteTopic : liteTopics.keySet()) {
            send(fixture, liteTopic, 5);
        }
        // RocketMQ indexes a message after it has responded to the send.
        Thread.sleep(SETTLE_MS);
        for (var entry : liteTopics.entrySet()) {
            consumer.subscribeLite(entry.getKey(), entry.getValue());
            send(fixture, entry.getKey(), 6);
        }
        Fixture.await(() -> liteTopics.keySet().stream().allMatch(name -> inbox.of(name).contains(6)));
        liteTopics.keySet().forEach(name -> Fixture.saw("offset." + name, inbox.of(name)));
    }

    static void exclusive(Fixture fixture) throws Exception {
        var firstInbox = new Inbox();
        var secondInbox = new Inbox();
        var first = start(fixture, "exclusive", PARENT, firstInbox);
        var second = start(fixture, "exclusive", PARENT, secondInbox);
        first.subscribeLite("taken");
        first.subscribeLite("kept");
        send(fixture, "taken", 0);
        firstInbox.await("taken", 0);
        Thread.sleep(SETTLE_MS);

        second.subscribeLite("taken");
        // Only the server's notification removes it from the client's set.
        Fixture.await(() -> !first.getLiteTopicSet().contains("taken"));
        Fixture.saw("exclusive.subscriptions", first.getLiteTopicSet() + " " + second.getLiteTopicSet());
        send(fixture, "taken", 1, 2, 3);
        secondInbox.await("taken", 3);
        Fixture.saw("exclusive.received", firstInbox.of("taken") + " " + secondInbox.of("taken"));
    }

    static void shared(Fixture fixture) throws Exception {
        var inbox = new Inbox();
        var first = start(fixture, "shared", PARENT, inbox);
        var second = start(fixture, "shared", PARENT, inbox);
        first.subscribeLite("both");
        second.subscribeLite("both");
        send(fixture, "both", IntStream.range(0, 10).toArray());
        inbox.await("both", 9);
        Thread.sleep(SETTLE_MS);
        Fixture.saw("shared.subscriptions", first.getLiteTopicSet() + " " + second.getLiteTopicSet());
        // The first subscription must have survived the second.
        second.unsubscribeLite("both");
        send(fixture, "both", 10);
        inbox.await("both", 10);
        Fixture.saw("shared.received", inbox.of("both"));
    }

    static void quota(Fixture fixture) throws Exception {
        var consumer = start(fixture, "exclusive", PARENT, new Inbox());
        List<String> results = new ArrayList<>();
        for (String liteTopic : List.of("quota-1", "quota-2", "quota-3")) {
            results.add(Fixture.attempt(() -> consumer.subscribeLite(liteTopic)));
        }
        Fixture.saw("quota.three-subscriptions", results);
        consumer.unsubscribeLite("quota-1");
        consumer.subscribeLite("quota-3");
        Fixture.saw("quota.after-unsubscribe", new TreeSet<>(consumer.getLiteTopicSet()));
    }

    /** The listener suspends its first delivery, which is one of a batch of three. */
    static void suspend(Fixture fixture) throws Exception {
        var pause = Duration.ofSeconds(2);
        var inbox = new Inbox();
        List<Long> times = new CopyOnWriteArrayList<>();
        send(fixture, "suspended", 0, 1, 2);
        start(fixture, "shared", PARENT, message -> {
            times.add(System.nanoTime());
            inbox.consume(message);
            return times.size() == 1 ? ConsumeResultSuspend.of(pause) : ConsumeResult.SUCCESS;
        }).subscribeLite("suspended", OffsetOption.MIN_OFFSET);
        inbox.await("suspended", 2);
        Fixture.saw("suspend.received", inbox.of("suspended"));
        Fixture.saw("suspend.attempts", inbox.messages.stream().map(MessageView::getDeliveryAttempt).toList());
        // Servers count whole milliseconds.
        Fixture.saw("suspend.waited", times.get(1) - times.get(0) >= pause.minusMillis(10).toNanos());
    }

    /** Consumers whose kind does not match their topic or group. */
    static void mismatches(Fixture fixture) throws Exception {
        for (String group : List.of("plain", "shared")) {
            mismatch("lite-consumer-of-normal-topic-in-" + group, () -> {
                var consumer = start(fixture, group, "normal", new Inbox());
                return () -> consumer.subscribeLite("any");
            });
        }
        mismatch("lite-consumer-in-ordinary-group", () -> {
            var consumer = start(fixture, "plain", PARENT, new Inbox());
            return () -> consumer.subscribeLite("any");
        });
        mismatch("ordinary-consumer-in-lite-group", () -> {
            var consumer = fixture.simpleConsumer("", "shared", PARENT);
            return () -> consumer.receive(1, Fixture.INVISIBLE);
        });
    }

    /** Starts a consumer, which returns its first call. */
    private static void mismatch(String name, Callable<Fixture.Action> start) throws Exception {
        try {
            Fixture.saw("mismatch." + name, "starts, then " + Fixture.attempt(start.call()));
        } catch (IllegalStateException refused) {
            Fixture.saw("mismatch." + name, REFUSED);
        }
    }
}
