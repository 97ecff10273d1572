import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** Obeys the commands of ../driver.ts with RocketMQ's client for Java, which uses TLS. */
public class Driver {
    static final Duration INVISIBLE = Duration.ofSeconds(10);
    static final Duration AWAIT = Duration.ofSeconds(5);
    /** The default is 3 s. Tests run on busy machines. */
    static final Duration REQUEST = Duration.ofSeconds(20);
    /** After an error, for example when the broker is down. */
    static final Duration PAUSE = Duration.ofMillis(500);
    static final Gson JSON = new Gson();
    static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    static final Map<String, AutoCloseable> CLIENTS = new ConcurrentHashMap<>();

    static class Outgoing {
        String topic, body, tag, group, transaction;
        List<String> keys = List.of();
        Map<String, String> properties = Map.of();
        Long delayMs;
    }

    /** The fields of all commands. */
    static class Command {
        int id, concurrency, failures;
        boolean sql;
        List<String> topics;
        List<Outgoing> messages;
        // `do` is a word of the language.
        @com.google.gson.annotations.SerializedName("do")
        String action;
        String client, endpoints, topic, handle, kind, group, filter;
    }

    static void main() throws Exception {
        // The client writes its log there.
        System.setProperty("user.home", System.getenv("HOME"));
        ExecutorService workers = Executors.newCachedThreadPool();
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            Command command = JSON.fromJson(line, Command.class);
            workers.submit(() -> {
                Map<String, Object> answer = new HashMap<>();
                try {
                    answer.putAll(obey(command));
                } catch (Throwable error) {
                    answer.put("error", described(error));
                }
                answer.put("id", command.id);
                print(answer);
            });
        }
        System.exit(0);
    }

    static void print(Map<String, Object> line) {
        OUT.println(JSON.toJson(line));
    }

    static Map<String, Object> obey(Command command) throws Exception {
        switch (command.action) {
            case "produce" -> CLIENTS.put(command.client, producer(command));
            case "send" -> {
                return Map.of("sent", send(command));
            }
            case "recall" -> ((Producer) CLIENTS.get(command.client)).recallMessage(command.topic, command.handle);
            case "consume" -> CLIENTS.put(command.client, consumer(command));
            case "stop" -> CLIENTS.remove(command.client).close();
            default -> throw new IllegalArgumentException(command.action);
        }
        return Map.of();
    }

    /** A failed start says why only in its causes. */
    static String described(Throwable error) {
        return error.getCause() == null ? error.toString() : error + ": " + described(error.getCause());
    }

    static ClientConfiguration configuration(Command command) {
        return ClientConfiguration.newBuilder().setEndpoints(command.endpoints).setRequestTimeout(REQUEST).build();
    }

    static Producer producer(Command command) throws Exception {
        return ClientServiceProvider.loadService().newProducerBuilder()
            .setClientConfiguration(configuration(command))
            .setTopics(command.topics.toArray(new String[0]))
            .setTransactionChecker(message -> {
                print(Map.of("client", command.client, "checked", message.getMessageId().toString()));
                boolean isCommit = "commit".equals(message.getProperties().get("outcome"));
                return isCommit ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK;
            })
            .build();
    }

    static List<Object> send(Command command) throws Exception {
        Producer producer = (Producer) CLIENTS.get(command.client);
        List<Callable<Object>> sends = new ArrayList<>();
        for (Outgoing outgoing : command.messages) sends.add(() -> sendOne(producer, outgoing));
        List<Object> sent = new ArrayList<>();
        try (ExecutorService senders = Executors.newFixedThreadPool(command.concurrency)) {
            for (Future<Object> each : senders.invokeAll(sends)) sent.add(each.get());
        }
        return sent;
    }

    static Map<String, String> sendOne(Producer producer, Outgoing outgoing) {
        try {
            MessageBuilder builder = ClientServiceProvider.loadService().newMessageBuilder()
                .setTopic(outgoing.topic)
                .setBody(outgoing.body.getBytes(StandardCharsets.UTF_8))
                .setKeys(outgoing.keys.toArray(new String[0]));
            outgoing.properties.forEach(builder::addProperty);
            if (outgoing.tag != null) builder.setTag(outgoing.tag);
            if (outgoing.group != null) builder.setMessageGroup(outgoing.group);
            if (outgoing.delayMs != null) builder.setDeliveryTimestamp(System.currentTimeMillis() + outgoing.delayMs);
            if (outgoing.transaction == null) {
                SendReceipt receipt = producer.send(builder.build());
                return Map.of("messageId", receipt.getMessageId().toString(), "recallHandle", receipt.getRecallHandle());
            }
            Transaction transaction = producer.beginTransaction();
            SendReceipt receipt = producer.send(builder.build(), transaction);
            if (outgoing.transaction.equals("commit")) transaction.commit();
            if (outgoing.transaction.equals("rollback")) transaction.rollback();
            return Map.of("messageId", receipt.getMessageId().toString());
        } catch (Exception error) {
            return Map.of("error", error.toString());
        }
    }

    /** Prints the message. Returns whether it is to be acknowledged. */
    static boolean received(Command command, MessageView message) {
        Map<String, Object> fields = new HashMap<>();
        fields.put("messageId", message.getMessageId().toString());
        fields.put("body", StandardCharsets.UTF_8.decode(message.getBody()).toString());
        fields.put("keys", message.getKeys());
        fields.put("properties", message.getProperties());
        fields.put("attempt", message.getDeliveryAttempt());
        message.getTag().ifPresent(tag -> fields.put("tag", tag));
        message.getMessageGroup().ifPresent(group -> fields.put("group", group));
        print(Map.of("client", command.client, "message", fields));
        return message.getDeliveryAttempt() > command.failures;
    }

    static AutoCloseable consumer(Command command) throws Exception {
        FilterExpressionType type = command.sql ? FilterExpressionType.SQL92 : FilterExpressionType.TAG;
        Map<String, FilterExpression> subscriptions = Map.of(command.topic, new FilterExpression(command.filter, type));
        if (command.kind.equals("push")) {
            return ClientServiceProvider.loadService().newPushConsumerBuilder()
                .setClientConfiguration(configuration(command))
                .setConsumerGroup(command.group)
                .setSubscriptionExpressions(subscriptions)
                .setMessageListener(message -> received(command, message) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE)
                .build();
        }
        return new Loop(command, ClientServiceProvider.loadService().newSimpleConsumerBuilder()
            .setClientConfiguration(configuration(command))
            .setConsumerGroup(command.group)
            .setSubscriptionExpressions(subscriptions)
            .setAwaitDuration(AWAIT)
            .build());
    }

    /** Asks a simple consumer for messages until it is closed. */
    static class Loop extends Thread implements AutoCloseable {
        final Command command;
        final SimpleConsumer consumer;
        volatile boolean isOpen = true;

        Loop(Command command, SimpleConsumer consumer) {
            this.command = command;
            this.consumer = consumer;
            start();
        }

        @Override
        public void run() {
            while (isOpen) {
                try {
                    for (MessageView message : consumer.receive(16, INVISIBLE)) {
                        if (received(command, message)) consumer.ack(message);
                        else consumer.changeInvisibleDuration(message, Duration.ZERO);
                    }
                } catch (ClientException | RuntimeException error) {
                    error.printStackTrace();
                    LockSupport.parkNanos(PAUSE.toNanos());
                }
            }
        }

        @Override
        public void close() throws Exception {
            isOpen = false;
            join();
            consumer.close();
        }
    }
}
