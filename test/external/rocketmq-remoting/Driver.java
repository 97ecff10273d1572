import com.google.gson.Gson;
import com.google.gson.annotations.SerializedName;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;

/** Obeys the commands of commands.ts with RocketMQ's classic client for Java. It compiles against 4.9 and 5. */
public class Driver {
  record Login(String user, String password) {}

  record Outgoing(String topic, String body, String tag, List<String> keys, Map<String, String> properties, int delayLevel, int selector) {}

  record Command(
      int id, @SerializedName("do") String action, String client, String nameServer, Login login, boolean tls,
      String how, List<Outgoing> messages, String kind, String group, String topic, String filter, boolean sql, int failures,
      int maxRetries, int handleMs, List<String> args) {}

  /** The default of 3 s is too short for a busy machine. */
  static final int TIMEOUT_MS = 30_000;
  static final Gson JSON = new Gson();
  static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);
  static final Map<String, TransactionMQProducer> producers = new ConcurrentHashMap<>();
  static final Map<String, Runnable> stops = new ConcurrentHashMap<>();

  static void main() throws Exception {
    System.setProperty("user.home", System.getenv("HOME"));
    System.setOut(System.err);
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      Command command = JSON.fromJson(line, Command.class);
      new Thread(() -> answer(command)).start();
    }
    Runtime.getRuntime().halt(0);
  }

  static void answer(Command command) {
    try {
      List<Map<String, Object>> sent = List.of();
      switch (command.action) {
        case "produce" -> produce(command);
        case "send" -> sent = send(command);
        case "consume" -> stops.put(command.client, command.kind.equals("lite") ? poll(command) : listen(command));
        case "stop" -> stops.remove(command.client).run();
        case "mqadmin" -> sent = List.of(Map.of("output", mqadmin(command)));
        default -> throw new IllegalArgumentException(command.action);
      }
      print(Map.of("id", command.id, "sent", sent));
    } catch (Throwable error) {
      print(Map.of("id", command.id, "error", textOf(error)));
    }
  }

  static void print(Object line) {
    OUT.println(JSON.toJson(line));
  }

  static String textOf(Throwable error) {
    return error.getCause() == null ? error.toString() : error + ": " + textOf(error.getCause());
  }

  static RPCHook hookOf(Command command) {
    return command.login == null ? null : new AclClientRPCHook(new SessionCredentials(command.login.user, command.login.password));
  }

  /** With a name of its own, each client has its own connections, as in a process of its own. */
  static void configure(ClientConfig client, Command command) {
    client.setNamesrvAddr(command.nameServer);
    client.setInstanceName(command.client);
    client.setUseTLS(command.tls);
    client.setMqClientApiTimeout(TIMEOUT_MS);
  }

  static void produce(Command command) throws Exception {
    TransactionMQProducer producer = new TransactionMQProducer(command.client, hookOf(command));
    configure(producer, command);
    producer.setSendMsgTimeout(TIMEOUT_MS);
    producer.setTransactionListener(new TransactionListener() {
      @Override
      public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
        return stateOf(message.getProperty("local"));
      }

      @Override
      public LocalTransactionState checkLocalTransaction(MessageExt message) {
        return stateOf(message.getProperty("checked"));
      }
    });
    producer.start();
    producers.put(command.client, producer);
    stops.put(command.client, producer::shutdown);
  }

  static LocalTransactionState stateOf(String outcome) {
    if ("commit".equals(outcome)) return LocalTransactionState.COMMIT_MESSAGE;
    return "rollback".equals(outcome) ? LocalTransactionState.ROLLBACK_MESSAGE : LocalTransactionState.UNKNOW;
  }

  static List<Map<String, Object>> send(Command command) throws Exception {
    TransactionMQProducer producer = producers.get(command.client);
    if (command.how.equals("batch")) return List.of(sentOf(producer.send(command.messages.stream().map(Driver::messageOf).toList())));
    List<CompletableFuture<SendResult>> results = new ArrayList<>();
    for (Outgoing outgoing : command.messages) {
      CompletableFuture<SendResult> result = new CompletableFuture<>();
      results.add(result);
      try {
        sendOne(producer, command.how, outgoing, result);
      } catch (Exception error) {
        result.completeExceptionally(error);
      }
    }
    return results.stream().map(result -> result.thenApply(Driver::sentOf).exceptionally(error -> Map.of("error", textOf(error))).join()).toList();
  }

  static void sendOne(TransactionMQProducer producer, String how, Outgoing outgoing, CompletableFuture<SendResult> result) throws Exception {
    Message message = messageOf(outgoing);
    switch (how) {
      case "sync" -> result.complete(producer.send(message));
      case "selector" -> result.complete(producer.send(message, (queues, _, key) -> queues.get((int) key % queues.size()), outgoing.selector));
      case "transaction" -> result.complete(producer.sendMessageInTransaction(message, null));
      case "oneway" -> {
        producer.sendOneway(message);
        result.complete(null);
      }
      case "async" -> producer.send(message, new SendCallback() {
        @Override
        public void onSuccess(SendResult sent) {
          result.complete(sent);
        }

        @Override
        public void onException(Throwable error) {
          result.completeExceptionally(error);
        }
      });
      default -> throw new IllegalArgumentException(how);
    }
  }

  static Message messageOf(Outgoing outgoing) {
    Message message = new Message(outgoing.topic, outgoing.tag, outgoing.body.getBytes(StandardCharsets.UTF_8));
    if (outgoing.keys != null) message.setKeys(outgoing.keys);
    if (outgoing.properties != null) outgoing.properties.forEach(message::putUserProperty);
    if (outgoing.delayLevel > 0) message.setDelayTimeLevel(outgoing.delayLevel);
    return message;
  }

  static Map<String, Object> sentOf(SendResult result) {
    if (result == null) return Map.of();
    if (result.getSendStatus() != SendStatus.SEND_OK) return Map.of("error", result.getSendStatus().name());
    String queue = result.getMessageQueue().getBrokerName() + "/" + result.getMessageQueue().getQueueId();
    return Map.of("messageId", result.getMsgId(), "offsetMessageId", String.valueOf(result.getOffsetMsgId()), "queue", queue);
  }

  static MessageSelector selectorOf(Command command) {
    return command.sql ? MessageSelector.bySql(command.filter) : MessageSelector.byTag(command.filter);
  }

  static Runnable listen(Command command) throws Exception {
    DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(command.group, hookOf(command), new AllocateMessageQueueAveragely());
    configure(consumer, command);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.setMaxReconsumeTimes(command.maxRetries);
    // The two releases have this enum in different packages.
    if (command.kind.equals("broadcasting")) consumer.setMessageModel(Enum.valueOf(consumer.getMessageModel().getDeclaringClass(), "BROADCASTING"));
    consumer.subscribe(command.topic, selectorOf(command));
    if (command.kind.equals("orderly"))
      consumer.registerMessageListener((MessageListenerOrderly) (messages, _) ->
          handle(command, messages.getFirst()) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
    else
      consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
        context.setDelayLevelWhenNextConsume(1);
        return handle(command, messages.getFirst()) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER;
      });
    consumer.start();
    return consumer::shutdown;
  }

  static Runnable poll(Command command) throws Exception {
    DefaultLitePullConsumer consumer = new DefaultLitePullConsumer(command.group, hookOf(command));
    configure(consumer, command);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.subscribe(command.topic, selectorOf(command));
    consumer.start();
    AtomicBoolean isStopped = new AtomicBoolean();
    CompletableFuture<Void> polling = CompletableFuture.runAsync(() -> {
      while (!isStopped.get()) for (MessageExt message : consumer.poll(200)) handle(command, message);
    }, task -> new Thread(task).start());
    return () -> {
      isStopped.set(true);
      polling.join();
      consumer.shutdown();
    };
  }

  /** Prints the message. Returns whether the attempt succeeds. */
  static boolean handle(Command command, MessageExt message) {
    Map<String, Object> received = new HashMap<>();
    received.put("startMs", System.currentTimeMillis());
    try {
      Thread.sleep(command.handleMs);
    } catch (InterruptedException _) {
      return false;
    }
    received.put("endMs", System.currentTimeMillis());
    received.put("messageId", message.getMsgId());
    received.put("topic", message.getTopic());
    received.put("queue", message.getBrokerName() + "/" + message.getQueueId());
    received.put("body", new String(message.getBody(), StandardCharsets.UTF_8));
    received.put("tag", message.getTags());
    received.put("keys", message.getKeys());
    received.put("properties", message.getProperties());
    received.put("retries", message.getReconsumeTimes());
    print(Map.of("client", command.client, "message", received));
    return message.getReconsumeTimes() >= command.failures;
  }

  /** Runs the tool in this process, which saves a start of Java for each command. Only the class path of release 5 has it. */
  static synchronized String mqadmin(Command command) throws Exception {
    List<String> args = new ArrayList<>(command.args);
    args.addAll(List.of("-n", command.nameServer));
    ByteArrayOutputStream output = new ByteArrayOutputStream();
    PrintStream errors = System.err;
    System.setErr(new PrintStream(output, true, StandardCharsets.UTF_8));
    System.setOut(System.err);
    try {
      Class<?> tool = Class.forName("org.apache.rocketmq.tools.command.MQAdminStartup");
      // Some commands keep a client that they have shut down. Each run creates the commands anew.
      Field commands = tool.getDeclaredField("SUB_COMMANDS");
      commands.setAccessible(true);
      ((List<?>) commands.get(null)).clear();
      tool.getMethod("main0", String[].class, RPCHook.class).invoke(null, args.toArray(String[]::new), hookOf(command));
    } finally {
      System.setErr(errors);
      System.setOut(errors);
    }
    return output.toString(StandardCharsets.UTF_8);
  }
}
