import { SimpleConsumer } from 'rocketmq-client-nodejs';
import { expect } from 'vitest';
import { decodeMessages, TestClient } from '../../tools/support/gateway/test-client.ts';
import { SILENT } from '../../tools/support/gateway/test-gateway.ts';

/** Starts a gRPC consumer, finishes the messages of one answer, and stops. @param port the broker's client port */
export async function consumeByGrpc(port: number, topic: string): Promise<string[]> {
  const access = { endpoints: `127.0.0.1:${port + 4}`, namespace: '', logger: SILENT as never, requestTimeout: 20_000 };
  const consumer = new SimpleConsumer({ ...access, consumerGroup: 'grpc', subscriptions: new Map([[topic, '*']]) });
  await consumer.startup();
  try {
    const messages = await consumer.receive();
    for (const message of messages) await consumer.ack(message);
    return messages.map(({ body }) => body.toString());
  } finally {
    await consumer.shutdown();
  }
}

/** Pulls the first queue from an offset, as a classic consumer does, and commits the end of the answer. */
export async function consumeByRemoting(port: number, topic: string, queueOffset: number): Promise<string[]> {
  await using client = new TestClient(port + 3);
  const queue = { consumerGroup: 'classic', topic, queueId: 0 };
  const pull = { ...queue, queueOffset, maxMsgNums: 32, sysFlag: 4, subscription: '*', suspendTimeoutMillis: 0 };
  const messages = decodeMessages((await client.ask('pullMessage', pull)).body);
  expect(
    await client.ask('updateConsumerOffset', { ...queue, commitOffset: queueOffset + messages.length }),
  ).toMatchObject({ code: 0 });
  return messages.map(({ body }) => body.toString());
}
