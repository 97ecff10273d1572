import { gzipSync } from 'node:zlib';
import { create } from '@bufbuild/protobuf';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import type { ClientCall } from '../../../../src/gateway/rocketmq/grpc/client-call.ts';
import {
  Code,
  Encoding,
  MessageType,
  SendMessageRequestSchema,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { Sending } from '../../../../src/gateway/rocketmq/grpc/sending.ts';
import { Senders } from '../../../../src/gateway/rocketmq/senders.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';

let broker: TestBroker;
let native: LedgerClient;
let cluster: GatewayCluster;
let senders: Senders;
let sending: Sending;

beforeAll(async () => {
  broker = await startTestBroker({ topics: { again: 1, ordered: 1, limited: 1, lite: 1 } });
  native = new LedgerClient({ endpoints: broker.endpoint });
  cluster = new GatewayCluster({ endpoints: broker.endpoint }, 'test');
  senders = new Senders();
  sending = new Sending(senders, 4 << 20);
});

afterAll(async () => {
  await senders.close();
  cluster.close();
  await native.close();
  await broker.stop();
});

interface Given {
  readonly id: string;
  readonly text: string;
  readonly isZipped?: boolean;
}

function send(topic: string, messages: readonly Given[], clientId = 'c1') {
  const request = create(SendMessageRequestSchema, {
    messages: messages.map(({ id, text, isZipped = false }) => ({
      topic: { name: topic },
      body: isZipped ? gzipSync(text) : Buffer.from(text),
      systemProperties: {
        messageId: id,
        messageType: MessageType.FIFO,
        messageGroup: 'k',
        bodyEncoding: isZipped ? Encoding.GZIP : Encoding.IDENTITY,
      },
    })),
  });
  return sending.sendMessage(request, { client: { clientId }, cluster, remoteAddress: '10.0.0.1:1' } as ClientCall);
}

async function stored(topic: string, count: number): Promise<string[]> {
  const texts: string[] = [];
  for await (const message of native.consumer({ group: topic, topics: [topic], consumeFromWhere: 'first' })) {
    texts.push(message.text());
    if (texts.length === count) break;
    await message.ack();
  }
  return texts;
}

test('a message that is sent again under its id is stored once', async () => {
  const [first, second] = await Promise.all([
    send('again', [{ id: '01', text: 'a' }]),
    send('again', [{ id: '01', text: 'a' }]),
  ]);
  expect(first.status).toMatchObject({ code: Code.OK });
  expect([second, await send('again', [{ id: '01', text: 'a' }])]).toEqual([first, first]);
  // Two programs in containers can make the same ids.
  await send('again', [{ id: '01', text: 'b' }], 'c2');
  expect(await stored('again', 2)).toEqual(['a', 'b']);
});

test('the messages of a request keep their order, compressed or not', async () => {
  const large = 'x'.repeat(300_000);
  const messages = Array.from({ length: 8 }, (_, i) => ({
    id: `1${i}`,
    text: `${i}${i % 2 === 0 ? large : ''}`,
    isZipped: i % 2 === 0,
  }));
  await send('ordered', messages);
  expect((await stored('ordered', 8)).map((text) => text[0])).toEqual([...'01234567']);
});

test('the compressed bodies of one request are expanded to 64 MiB at most', async () => {
  const text = 'x'.repeat(4 << 20);
  const messages = Array.from({ length: 17 }, (_, i) => ({ id: `2${i}`, text, isZipped: true }));
  const { entries = [] } = await send('missing', messages);
  expect(entries.map(({ status }) => status?.code)).toEqual(messages.map(() => Code.MESSAGE_BODY_TOO_LARGE));
});

test('a body above the limit is refused alone, and the error names the setting', async () => {
  const limited = new Sending(senders, 2_048);
  const messages = [10, 2_049, 2_048].map((sizeBytes, i) => ({
    topic: { name: 'limited' },
    body: Buffer.alloc(sizeBytes),
    systemProperties: { messageId: `3${i}` },
  }));
  const call = { client: { clientId: 'c1' }, cluster, remoteAddress: '10.0.0.1:1' } as ClientCall;
  const { entries = [] } = await limited.sendMessage(create(SendMessageRequestSchema, { messages }), call);
  expect(entries.map(({ status }) => status)).toMatchObject([
    { code: Code.OK },
    {
      code: Code.MESSAGE_BODY_TOO_LARGE,
      message: expect.stringMatching(/2049 bytes; the limit is 2048 .*maxMessageBytes/),
    },
    { code: Code.OK },
  ]);
});

test('lite messages are refused, and not stored', async () => {
  const kinds = [
    { messageType: MessageType.LITE, liteTopic: 'chat-7' },
    { messageType: MessageType.FIFO, messageGroup: 'k', liteTopic: 'chat-7' },
    { messageType: MessageType.NORMAL, liteTopic: '' },
  ];
  const messages = kinds.map((kind, i) => ({
    topic: { name: 'lite' },
    body: Buffer.from(String(i)),
    systemProperties: { messageId: `4${i}`, ...kind },
  }));
  const call = { client: { clientId: 'c1' }, cluster, remoteAddress: '10.0.0.1:1' } as ClientCall;
  const { entries = [] } = await sending.sendMessage(create(SendMessageRequestSchema, { messages }), call);
  const refused = {
    code: Code.MESSAGE_PROPERTY_CONFLICT_WITH_TYPE,
    message: expect.stringContaining('lite topics are not supported'),
  };
  expect(entries.map(({ status }) => status)).toMatchObject([refused, refused, { code: Code.OK }]);
  expect(await stored('lite', 1)).toEqual(['2']);
});
