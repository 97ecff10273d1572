import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.IntPredicate;

/** The rows for brokers with a client for Java. Prints the JSON lines of `ledgermq bench`; settings come from the environment. */
abstract class Load {
  static final byte[] BODY = new byte[(int) setting("BODY_BYTES")];
  static final int QUEUES = 8;
  static final int PATIENCE_S = 120;
  private static final int BATCH_MESSAGES = 32;
  private static final int BATCHES_IN_FLIGHT = 64;

  interface Sender extends AutoCloseable {
    /** Sends messages to one queue, and calls `done` once, with an error or null. */
    void send(int messages, Consumer<Throwable> done) throws Exception;
  }

  /** Returns a sender for a new topic. With `mayLinger`, the client may wait for more messages before it sends. */
  abstract Sender open(String topic, boolean mayLinger) throws Exception;

  /** Consumes a topic from its start and commits, until `received` returns false. It is called with the size of each delivery. */
  abstract void consume(String topic, IntPredicate received) throws Exception;

  /** Ends the process, because the threads of a client would keep it alive after an error. */
  final void runAndExit(String peer, List<String> rows) {
    try {
      // The compilers of the brokers and of this process need far longer than the warm-up of a row.
      double warmupS = setting("JAVA_WARMUP");
      if (warmupS > 0) send("warm-up", 1024, 1, true, new Measurement(warmupS, 0));
      for (String row : rows) System.out.println(measure(row).line(peer, row));
      System.exit(0);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  private Measurement measure(String row) throws Exception {
    if (row.equals("consume")) return drain(row, (int) setting("BACKLOG"));
    String[] parts = row.split("-");
    Measurement measurement = new Measurement(setting("WARMUP"), setting("SECONDS_EACH"));
    send(row, Integer.parseInt(parts[1]), parts[0].equals("batch") ? BATCH_MESSAGES : 1, !parts[0].equals("sync"), measurement);
    return measurement;
  }

  /** Keeps `calls` calls in flight. One thread does that also for senders that wait: a thread for each would take time from the brokers. */
  private void send(String topic, int calls, int messages, boolean mayLinger, Measurement measurement) throws Exception {
    try (Sender sender = open(topic, mayLinger)) {
      sendFirst(sender);
      Semaphore places = new Semaphore(calls);
      measurement.begin();
      while (measurement.isRunning()) {
        acquire(places, 1);
        long startNs = System.nanoTime();
        sender.send(messages, error -> {
          measurement.record(startNs, messages, error);
          places.release();
        });
      }
      acquire(places, calls);
    }
  }

  /** The first call also finds the route and connects. It is repeated, because RocketMQ may announce a broker some time after its start. */
  private static void sendFirst(Sender sender) throws Exception {
    for (int waitedS = 0; ; waitedS++) {
      CompletableFuture<Throwable> first = new CompletableFuture<>();
      sender.send(1, first::complete);
      Throwable error = first.get(PATIENCE_S, TimeUnit.SECONDS);
      if (error == null) return;
      if (waitedS == PATIENCE_S) throw new IllegalStateException("the first send failed", error);
      Thread.sleep(1000);
    }
  }

  /** Writes a backlog and consumes it. The time runs from the first delivery, and latency is the time between two deliveries. */
  private Measurement drain(String topic, int backlog) throws Exception {
    AtomicReference<Throwable> failure = new AtomicReference<>();
    try (Sender sender = open(topic, true)) {
      Semaphore places = new Semaphore(BATCHES_IN_FLIGHT);
      for (int sent = 0; sent < backlog; sent += BATCH_MESSAGES) {
        acquire(places, 1);
        sender.send(Math.min(BATCH_MESSAGES, backlog - sent), error -> {
          failure.compareAndSet(null, error);
          places.release();
        });
      }
      acquire(places, BATCHES_IN_FLIGHT);
    }
    if (failure.get() != null) throw new IllegalStateException("the backlog is incomplete", failure.get());
    Measurement measurement = new Measurement(0, TimeUnit.DAYS.toSeconds(1));
    consume(topic, messages -> measurement.delivered(messages, backlog));
    return measurement;
  }

  private static void acquire(Semaphore places, int count) throws InterruptedException {
    if (!places.tryAcquire(count, PATIENCE_S, TimeUnit.SECONDS)) throw new IllegalStateException("no answer for " + PATIENCE_S + " s");
  }

  private static double setting(String name) {
    return Double.parseDouble(System.getenv(name));
  }

  /** Counts the calls that end after the warm-up and before the end. */
  private static final class Measurement {
    private final double warmupS;
    private final double measuredS;
    private long fromNs;
    private long untilNs;
    private long lastDeliveryNs;
    private long[] latenciesNs = new long[1 << 20];
    private int calls;
    private long messages;
    private long errors;

    Measurement(double warmupS, double measuredS) {
      this.warmupS = warmupS;
      this.measuredS = measuredS;
    }

    synchronized void begin() {
      fromNs = System.nanoTime() + (long) (warmupS * 1e9);
      untilNs = fromNs + (long) (measuredS * 1e9);
    }

    boolean isRunning() {
      return System.nanoTime() < untilNs;
    }

    synchronized void record(long startNs, int count, Throwable error) {
      long nowNs = System.nanoTime();
      if (nowNs < fromNs || nowNs > untilNs) return;
      if (error != null) {
        if (errors == 0) System.err.println("the first error: " + error);
        errors += count;
        return;
      }
      if (calls == latenciesNs.length) latenciesNs = Arrays.copyOf(latenciesNs, 2 * calls);
      latenciesNs[calls++] = nowNs - startNs;
      messages += count;
    }

    /** Returns whether more messages of the backlog are to come. */
    synchronized boolean delivered(int count, int backlog) {
      if (calls == 0) {
        begin();
        lastDeliveryNs = fromNs;
      }
      record(lastDeliveryNs, count, null);
      lastDeliveryNs = System.nanoTime();
      if (messages >= backlog) untilNs = Math.min(untilNs, lastDeliveryNs);
      return messages < backlog;
    }

    synchronized String line(String peer, String mode) {
      if (calls == 0) throw new IllegalStateException(mode + ": no message was acknowledged during the measurement");
      Arrays.sort(latenciesNs, 0, calls);
      double seconds = (untilNs - fromNs) / 1e9;
      double rate = messages / seconds;
      return String.format(
          Locale.ROOT,
          "{\"peer\":\"%s\",\"mode\":\"%s\",\"msg_bytes\":%d,\"msgs_per_s\":%.0f,\"mb_per_s\":%.2f,"
              + "\"p50_ms\":%.3f,\"p99_ms\":%.3f,\"max_ms\":%.3f,\"errors\":%d,\"seconds\":%.3f}",
          peer, mode, BODY.length, rate, rate * BODY.length / 1e6, percentileMs(50), percentileMs(99), percentileMs(100), errors, seconds);
    }

    private double percentileMs(long percent) {
      return latenciesNs[(int) ((calls - 1) * percent / 100)] / 1e6;
    }
  }
}
