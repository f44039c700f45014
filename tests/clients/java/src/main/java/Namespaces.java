/** Whether topic T of a client with {@code setNamespace("a")} is T or a%T on the server. */
final class Namespaces {
    private Namespaces() {}

    static void run(Fixture fixture) throws Exception {
        // There is no a%fifo.
        Fixture.saw("namespace.route-to-T", Fixture.attempt(() -> fixture.producer("a", "fifo")));

        fixture.producer.send(Fixture.message("normal", "stored in T").build());
        fixture.producer.send(Fixture.message("a%normal", "stored in a%T").build());
        fixture.producer("a").send(Fixture.message("normal", "sent in namespace a").build());
        var messages = Fixture.consume(fixture.simpleConsumer("a", "plain", "normal"), 2);
        Fixture.saw("namespace.consumed", messages.stream().map(Fixture::body).sorted().toList());
    }
}
