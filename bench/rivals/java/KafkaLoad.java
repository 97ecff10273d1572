import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.IntPredicate;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Arguments: the address of a broker, the name in the output, and rows. */
final class KafkaLoad extends Load {
  /** The default of 16 KiB would make the client the limit. */
  private static final int BATCH_BYTES = 256 * 1024;
  private static final int DEFAULT_LINGER_MS = 5;

  private final String address;

  private KafkaLoad(String address) {
    this.address = address;
  }

  static void main(String[] arguments) {
    new KafkaLoad(arguments[0]).runAndExit(arguments[1], List.of(arguments).subList(2, arguments.length));
  }

  @Override
  Sender open(String topic, boolean mayLinger) throws Exception {
    try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
      admin.createTopics(List.of(new NewTopic(topic, QUEUES, (short) 3))).all().get();
    }
    Map<String, Object> settings =
        Map.of("bootstrap.servers", address, "acks", "all", "batch.size", BATCH_BYTES, "linger.ms", mayLinger ? DEFAULT_LINGER_MS : 0);
    KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    return new Sender() {
      private int batches;

      @Override
      public void send(int messages, Consumer<Throwable> done) {
        if (messages == 1) {
          producer.send(new ProducerRecord<>(topic, BODY), (_, error) -> done.accept(error));
          return;
        }
        AtomicInteger left = new AtomicInteger(messages);
        AtomicReference<Throwable> failure = new AtomicReference<>();
        Callback callback = (_, error) -> {
          failure.compareAndSet(null, error);
          if (left.decrementAndGet() == 0) done.accept(failure.get());
        };
        int partition = batches++ % QUEUES;
        for (int at = 0; at < messages; at++) producer.send(new ProducerRecord<>(topic, partition, null, BODY), callback);
      }

      @Override
      public void close() {
        producer.close();
      }
    };
  }

  @Override
  void consume(String topic, IntPredicate received) {
    Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", topic, "auto.offset.reset", "earliest");
    try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.subscribe(List.of(topic));
      int messages;
      do {
        messages = consumer.poll(Duration.ofSeconds(PATIENCE_S)).count();
        if (messages == 0) throw new IllegalStateException("no message for " + PATIENCE_S + " s");
      } while (received.test(messages));
      consumer.commitSync();
    }
  }
}
