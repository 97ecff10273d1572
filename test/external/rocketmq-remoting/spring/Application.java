import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.spring.annotation.ConsumeMode;
import org.apache.rocketmq.spring.annotation.MessageModel;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.annotation.SelectorType;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionState;
import org.apache.rocketmq.spring.core.RocketMQPushConsumerLifecycleListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Configuration;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;
import org.springframework.stereotype.Component;

/**
 * An application with the starter for Spring Boot. Its arguments are its properties. Its consumers are fixed, and print what they get under
 * the names of their groups. Of the commands in commands.ts, it obeys `send`.
 */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
public class Application {
  record Outgoing(String topic, String body, String tag, Map<String, String> properties, int delayLevel, int selector) {}

  record Command(int id, String how, List<Outgoing> messages) {}

  static final int TIMEOUT_MS = 30_000;
  static final Gson JSON = new Gson();
  static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);

  abstract static class Printing implements RocketMQListener<MessageExt>, RocketMQPushConsumerLifecycleListener {
    @Override
    public void prepareStart(DefaultMQPushConsumer consumer) {
      consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
      consumer.setMqClientApiTimeout(TIMEOUT_MS);
    }

    @Override
    public void onMessage(MessageExt message) {
      String group = getClass().getAnnotation(RocketMQMessageListener.class).consumerGroup();
      print(group, new String(message.getBody(), StandardCharsets.UTF_8), message.getReconsumeTimes());
      if (message.getProperty("fail") != null && message.getReconsumeTimes() == 0) throw new IllegalStateException("the first attempt fails");
    }
  }

  @Component
  @RocketMQMessageListener(consumerGroup = "spring-push", topic = "spring", delayLevelWhenNextConsume = 1, enableMsgTrace = true)
  public static class Push extends Printing {}

  @Component
  @RocketMQMessageListener(consumerGroup = "spring-tags", topic = "spring", selectorExpression = "paid")
  public static class Tags extends Printing {}

  @Component
  @RocketMQMessageListener(consumerGroup = "spring-sql", topic = "spring", selectorType = SelectorType.SQL92, selectorExpression = "amount > 5")
  public static class Sql extends Printing {}

  @Component
  @RocketMQMessageListener(consumerGroup = "spring-broadcasting", topic = "spring", messageModel = MessageModel.BROADCASTING)
  public static class Broadcasting extends Printing {}

  @Component
  @RocketMQMessageListener(consumerGroup = "spring-orderly", topic = "spring-order", consumeMode = ConsumeMode.ORDERLY)
  public static class Orderly extends Printing {}

  @Component
  @RocketMQMessageListener(consumerGroup = "spring-kill", topic = "spring-kill")
  public static class Kill extends Printing {}

  @RocketMQTransactionListener
  public static class Outcomes implements RocketMQLocalTransactionListener {
    @Override
    public RocketMQLocalTransactionState executeLocalTransaction(Message message, Object argument) {
      return stateOf(message.getHeaders().get("local"));
    }

    @Override
    public RocketMQLocalTransactionState checkLocalTransaction(Message message) {
      return stateOf(message.getHeaders().get("checked"));
    }

    static RocketMQLocalTransactionState stateOf(Object outcome) {
      return outcome == null ? RocketMQLocalTransactionState.UNKNOWN : RocketMQLocalTransactionState.valueOf(outcome.toString().toUpperCase());
    }
  }

  static void main(String[] arguments) throws Exception {
    System.setProperty("user.home", System.getenv("HOME"));
    System.setOut(System.err);
    // Classes that are compiled at the start have a loader of their own.
    Thread.currentThread().setContextClassLoader(Application.class.getClassLoader());
    RocketMQTemplate template = SpringApplication.run(Application.class, arguments).getBean(RocketMQTemplate.class);
    new Thread(() -> {
      while (true) for (String body : template.receive(String.class)) print("spring-lite", body, 0);
    }).start();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      Command command = JSON.fromJson(line, Command.class);
      new Thread(() -> OUT.println(JSON.toJson(Map.of("id", command.id, "sent", send(template, command))))).start();
    }
    Runtime.getRuntime().halt(0);
  }

  static void print(String client, String body, int retries) {
    OUT.println(JSON.toJson(Map.of("client", client, "message", Map.of("body", body, "retries", retries))));
  }

  static List<Map<String, String>> send(RocketMQTemplate template, Command command) {
    List<Map<String, String>> sent = new ArrayList<>();
    for (Outgoing outgoing : command.how.equals("batch") ? command.messages.subList(0, 1) : command.messages) {
      try {
        sendOne(template, command, outgoing);
        sent.add(Map.of());
      } catch (RuntimeException error) {
        sent.add(Map.of("error", error.toString()));
      }
    }
    return sent;
  }

  static void sendOne(RocketMQTemplate template, Command command, Outgoing outgoing) {
    String destination = outgoing.tag == null ? outgoing.topic : outgoing.topic + ":" + outgoing.tag;
    Message<String> message = messageOf(outgoing);
    switch (command.how) {
      case "sync" -> template.syncSend(destination, message, TIMEOUT_MS, outgoing.delayLevel);
      case "oneway" -> template.sendOneWay(destination, message);
      case "batch" -> template.syncSend(destination, command.messages.stream().map(Application::messageOf).toList());
      case "selector" -> template.syncSendOrderly(destination, message, String.valueOf(outgoing.selector));
      case "transaction" -> template.sendMessageInTransaction(destination, message, null);
      case "async" -> {
        CompletableFuture<SendResult> result = new CompletableFuture<>();
        template.asyncSend(destination, message, new SendCallback() {
          @Override
          public void onSuccess(SendResult sent) {
            result.complete(sent);
          }

          @Override
          public void onException(Throwable error) {
            result.completeExceptionally(error);
          }
        });
        result.join();
      }
      default -> throw new IllegalArgumentException(command.how);
    }
  }

  static Message<String> messageOf(Outgoing outgoing) {
    return MessageBuilder.withPayload(outgoing.body).copyHeaders(outgoing.properties).build();
  }
}
