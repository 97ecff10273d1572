/** The port for RocketMQ's gRPC clients. */
import { createHmac } from 'node:crypto';
import { create, type DescMethod, fromBinary, toBinary, toJsonString } from '@bufbuild/protobuf';
import { Client, credentials, Metadata } from '@grpc/grpc-js';
import {
  ClientType,
  MessageType,
  MessagingService,
  TransactionResolution,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { formatRecallHandle } from '../../../../src/gateway/rocketmq/grpc/recall-handle.ts';
import { formatReceiptHandle } from '../../../../src/gateway/rocketmq/grpc/receipt-handle.ts';
import { formatTransactionId } from '../../../../src/protocol/transaction-id.ts';
import { PASSWORD } from '../company.ts';
import { type Channel, changes, consumes, PUSH, reads } from '../sweep.ts';
import type { Target } from '../targets.ts';

const topic = (t: Target) => ({ topic: { name: t.topic } });
const group = (t: Target) => ({ group: { name: t.group } });
const handle = (t: Target) => ({
  messageId: t.id,
  receiptHandle: formatReceiptHandle({
    brokerName: t.brokerName,
    queueId: 0,
    checkpoint: t.checkpoint,
    offset: t.sentOffset,
    isLast: false,
  }),
});
const delivery = (t: Target) => ({ ...topic(t), ...group(t), ...handle(t) });

const PROBES = {
  queryRoute: reads(topic),
  queryAssignment: reads((t) => ({ ...topic(t), ...group(t) })),
  heartbeat: reads(group),
  notifyClientTermination: reads(group),
  // A producer gets the checks of its topics' transactions over this stream.
  telemetry: reads((t) => {
    const pubSub = { case: 'publishing', value: { topics: [{ name: t.topic }] } };
    return { command: { case: 'settings', value: { clientType: ClientType.PRODUCER, pubSub } } };
  }),
  receiveMessage: consumes((t) => ({
    ...group(t),
    messageQueue: { ...topic(t), id: t.queueId, broker: { name: t.brokerName } },
    batchSize: 32,
    invisibleDuration: { seconds: 60 },
    longPollingTimeout: { seconds: 1 },
  })),

  sendMessage: changes((t) => ({
    messages: [{ ...topic(t), systemProperties: { messageId: 'id', messageType: MessageType.NORMAL }, body: [1] }],
  })),
  recallMessage: changes((t) => ({
    ...topic(t),
    recallHandle: formatRecallHandle({
      topic: t.topic,
      brokerName: t.brokerName,
      deliverAtMs: 2 ** 42,
      messageId: t.id,
      msgId: t.id,
    }),
  })),
  endTransaction: changes((t) => ({
    ...topic(t),
    transactionId: formatTransactionId({ messageId: t.id, transaction: t.transaction, brokerName: t.brokerName }),
    resolution: TransactionResolution.ROLLBACK,
  })),
  ackMessage: changes((t) => ({ ...topic(t), ...group(t), entries: [handle(t)] })),
  changeInvisibleDuration: changes(delivery),
  forwardMessageToDeadLetterQueue: changes(delivery),
};

function loginOf(user: string, clientId: string): Metadata {
  const time = new Date().toISOString().replace(/\.\d+|[:-]/g, '');
  const signature = createHmac('sha1', PASSWORD).update(time).digest('hex');
  const metadata = new Metadata();
  metadata.set('x-mq-client-id', clientId);
  metadata.set('x-mq-date-time', time);
  metadata.set(
    'authorization',
    `MQv2-HMAC-SHA1 Credential=${user}, SignedHeaders=x-mq-date-time, Signature=${signature}`,
  );
  return metadata;
}

export const grpc: Channel = {
  requestNames: Object.keys(MessagingService.method),
  probes: PROBES,
  revealing: ['receiveMessage', PUSH],

  async connect(company, user) {
    const client = new Client(`127.0.0.1:${company.port + 4}`, credentials.createInsecure());
    const streams: { cancel(): void }[] = [];
    const pushes: string[] = [];
    let clients = 0;

    // On the wire, each kind of call is a stream in both directions.
    const ask = (name: string, request: object): Promise<string> => {
      const { input, output, name: path } = MessagingService.method[name as keyof typeof PROBES] as DescMethod;
      const encode = (fields: object): Buffer => Buffer.from(toBinary(input, create(input, fields as never)));
      const decode = (bytes: Buffer): string => toJsonString(output, fromBinary(output, bytes));
      const staysOpen = name === 'telemetry';
      // A client has one stream, and gets no messages after its termination. So each call has a client of its own.
      const login = loginOf(user, `${user}-${clients++}`);
      const call = client.makeBidiStreamRequest(`/${MessagingService.typeName}/${path}`, encode, decode, login);
      const answers = staysOpen ? pushes : [];
      if (staysOpen) streams.push(call);

      return new Promise((resolve, reject) => {
        call.on('data', (answer: string) => {
          answers.push(answer);
          if (staysOpen) resolve(answer);
        });
        call.on('end', () => resolve(answers.join()));
        call.on('error', reject);
        call.write(request);
        if (!staysOpen) call.end();
      });
    };
    const close = async (): Promise<string> => {
      for (const stream of streams) stream.cancel();
      client.close();
      return pushes.join();
    };
    return { ask, close };
  },
};
