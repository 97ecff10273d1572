import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.remoting.exception.RemotingException;

/**
 * Sends one message after the other, with the client's default settings, until it is killed. For each acknowledged one it prints the wall
 * time in ms and the port of the broker. Argument: the topic. The client finds the name server in NAMESRV_ADDR.
 */
final class RocketmqGap {
  private static final int PAUSE_MS = 2;

  static void main(String[] arguments) throws Exception {
    DefaultMQProducer producer = new DefaultMQProducer("gap");
    producer.start();
    while (!System.out.checkError()) {
      try {
        SendResult result = producer.send(new Message(arguments[0], new byte[1024]));
        // The id begins with the broker's IPv4 address and port.
        System.out.println(System.currentTimeMillis() + " " + Integer.parseInt(result.getOffsetMsgId().substring(8, 16), 16));
      } catch (MQClientException | MQBrokerException | RemotingException _) {
        // A failure is part of the gap.
      }
      Thread.sleep(PAUSE_MS);
    }
    System.exit(0);
  }
}
