import java.nio.ByteBuffer;
import java.util.BitSet;
import java.util.function.Consumer;

/** Counts the deliveries and acks of a backlog whose messages are numbered from 0, and checks their order. */
final class Ledger {
  static final int MESSAGE_GROUPS = 1000;

  private final boolean isFifo;
  private final Consumer<Throwable> fail;
  private final BitSet deliveredNumbers = new BitSet();
  private final BitSet acknowledgedNumbers = new BitSet();
  private int deliveries;
  private int acknowledged;

  Ledger(boolean isFifo, Consumer<Throwable> fail) {
    this.isFifo = isFifo;
    this.fail = fail;
  }

  static byte[] numbered(byte[] body, int number) {
    return ByteBuffer.wrap(body.clone()).putInt(number).array();
  }

  static int messageGroup(int number) {
    return number % MESSAGE_GROUPS;
  }

  synchronized void recordDelivery(ByteBuffer body) {
    int number = body.getInt();
    int predecessor = number - MESSAGE_GROUPS;
    if (isFifo && predecessor >= 0 && !deliveredNumbers.get(predecessor)) {
      fail.accept(new IllegalStateException("message " + number + " overtook " + predecessor + " of its message group"));
    }

    deliveredNumbers.set(number);
    deliveries++;
  }

  synchronized void recordAck(ByteBuffer body) {
    int number = body.getInt();
    if (!acknowledgedNumbers.get(number)) {
      acknowledgedNumbers.set(number);
      acknowledged++;
    }
  }

  /** Includes redeliveries. */
  synchronized int deliveries() {
    return deliveries;
  }

  /** Counts each message once. */
  synchronized long acknowledged() {
    return acknowledged;
  }

  @Override
  public synchronized String toString() {
    return deliveries + " deliveries, " + acknowledged + " acknowledged";
  }
}
