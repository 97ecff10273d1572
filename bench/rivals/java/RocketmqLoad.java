import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.IntPredicate;
import java.util.stream.Stream;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** Arguments: the name in the output, and rows. The client finds the name server in NAMESRV_ADDR. */
final class RocketmqLoad extends Load {
  private static final int DELIVERY_MESSAGES = 256;

  static void main(String[] arguments) {
    new RocketmqLoad().runAndExit(arguments[0], List.of(arguments).subList(1, arguments.length));
  }

  @Override
  Sender open(String topic, boolean mayLinger) throws Exception {
    DefaultMQProducer producer = new DefaultMQProducer(topic);
    // The broker creates a topic at its first message.
    producer.setDefaultTopicQueueNums(QUEUES);
    producer.setSendMsgTimeout(PATIENCE_S * 1000);
    producer.start();
    return new Sender() {
      @Override
      public void send(int messages, Consumer<Throwable> done) throws Exception {
        if (messages == 1) producer.send(new Message(topic, BODY), callbackOf(done));
        else producer.send(Stream.generate(() -> new Message(topic, BODY)).limit(messages).toList(), callbackOf(done));
      }

      @Override
      public void close() {
        producer.shutdown();
      }
    };
  }

  private static SendCallback callbackOf(Consumer<Throwable> done) {
    return new SendCallback() {
      @Override
      public void onSuccess(SendResult result) {
        // A sync that timed out is reported here, too.
        done.accept(result.getSendStatus() == SendStatus.SEND_OK ? null : new IllegalStateException(result.getSendStatus().name()));
      }

      @Override
      public void onException(Throwable error) {
        done.accept(error);
      }
    };
  }

  @Override
  void consume(String topic, IntPredicate received) throws Exception {
    CountDownLatch drained = new CountDownLatch(1);
    DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.setPullBatchSize(DELIVERY_MESSAGES);
    consumer.setConsumeMessageBatchMaxSize(DELIVERY_MESSAGES);
    consumer.subscribe(topic, "*");
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, _) -> {
      if (!received.test(messages.size())) drained.countDown();
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    consumer.start();
    if (!drained.await(PATIENCE_S, TimeUnit.SECONDS)) throw new IllegalStateException("the backlog is not consumed after " + PATIENCE_S + " s");
    consumer.shutdown();
  }
}
