import { create } from '@bufbuild/protobuf';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import type { ClientCall, Command, RocketMqClient } from '../../../../src/gateway/rocketmq/grpc/client-call.ts';
import {
  Code,
  EndTransactionRequestSchema,
  MessageType,
  SendMessageRequestSchema,
  TransactionResolution,
  TransactionSource,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { Sending } from '../../../../src/gateway/rocketmq/grpc/sending.ts';
import { duration } from '../../../../src/gateway/rocketmq/grpc/times.ts';
import { Transactions } from '../../../../src/gateway/rocketmq/grpc/transactions.ts';
import { ProducerGroups } from '../../../../src/gateway/rocketmq/producer-groups.ts';
import { Senders } from '../../../../src/gateway/rocketmq/senders.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';

/** Checks of transactions, with gateways whose clients the test controls. */
const TOPIC = 'payments';

interface Gateway {
  readonly cluster: GatewayCluster;
  readonly groups: ProducerGroups;
  readonly transactions: Transactions;
  /** The connected clients that publish to the topic. */
  readonly clients: RocketMqClient[];
}
type Check = readonly [client: string, text: string, transactionId: string];

let broker: TestBroker;
let native: LedgerClient;
let senders: Senders;
let sending: Sending;
const gateways: Gateway[] = [];
const checks: Check[] = [];
let checked: () => void = () => undefined;

function clientOf(clientId: string): RocketMqClient {
  const command = (given: Command): boolean => {
    if (given.case !== 'recoverOrphanedTransactionCommand') return false;
    const { message, transactionId = '' } = given.value as { message?: { body?: Uint8Array }; transactionId?: string };
    checks.push([clientId, Buffer.from(message?.body ?? []).toString(), transactionId]);
    checked();
    return true;
  };
  return { clientId, settings: null, heardMs: 0, gone: new AbortController().signal, command };
}

/** Waits for further checks. */
async function next(count: number): Promise<Check[]> {
  while (checks.length < count) {
    await new Promise<void>((resolve) => {
      checked = resolve;
    });
  }
  return checks.splice(0).sort(([a], [b]) => (a < b ? -1 : 1));
}

beforeAll(async () => {
  broker = await startTestBroker({ topics: { [TOPIC]: 1 } });
  native = new LedgerClient({ endpoints: broker.endpoint });
  senders = new Senders();
  sending = new Sending(senders, 4 << 20);
  for (const name of ['a', 'b']) {
    const cluster = new GatewayCluster({ endpoints: broker.endpoint }, name);
    const clients: RocketMqClient[] = [];
    const groups = new ProducerGroups(cluster.core.io.clock);
    const transactions = new Transactions(groups, () => clients);
    gateways.push({ cluster, groups, transactions, clients });
    transactions.published({ cluster } as ClientCall, [TOPIC]);
  }
});

afterAll(async () => {
  await senders.close();
  for (const { cluster, groups } of gateways) {
    groups.close();
    cluster.close();
  }
  await native.close();
  await broker.stop();
});

/** Sends a half message whose first check comes after a second. */
async function begin(text: string): Promise<string> {
  const systemProperties = {
    messageId: text,
    messageType: MessageType.TRANSACTION,
    orphanedTransactionRecoveryDuration: duration(1_000),
  };
  const request = create(SendMessageRequestSchema, {
    messages: [{ topic: { name: TOPIC }, body: Buffer.from(text), systemProperties }],
  });
  const { cluster } = gateways[0] as Gateway;
  const { entries = [] } = await sending.sendMessage(request, {
    client: clientOf('sender'),
    cluster,
    remoteAddress: '',
  } as unknown as ClientCall);
  return entries[0]?.transactionId ?? '';
}

test('checks reach a client that can answer, whichever gateway it uses', async () => {
  const [a, b] = gateways as [Gateway, Gateway];
  const [plain, able] = [clientOf('plain'), clientOf('able')];
  // The first gateway has no client any more. It must not keep the check to itself until the next one.
  b.clients.push(plain, able);
  const first = await begin('first');
  expect(await next(2)).toEqual([
    ['able', 'first', first],
    ['plain', 'first', first],
  ]);
  const end = create(EndTransactionRequestSchema, {
    topic: { name: TOPIC },
    transactionId: first,
    resolution: TransactionResolution.COMMIT,
    source: TransactionSource.SOURCE_SERVER_CHECK,
  });
  const ended = await b.transactions.endTransaction(end, { client: able, cluster: b.cluster } as ClientCall);
  expect(ended.status?.code).toBe(Code.OK);
  for await (const message of native.consumer({ group: 'g', topics: [TOPIC], consumeFromWhere: 'first' })) {
    expect(message.text()).toBe('first');
    break;
  }
  // From now on, it is known which of them uses transactions.
  a.transactions.published({ cluster: a.cluster } as ClientCall, [TOPIC]);
  const asked = vi.spyOn(b.cluster.core, 'askLeader');
  const second = await begin('second');
  expect(await next(1)).toEqual([['able', 'second', second]]);
  // The client says "unknown" by silence, so the gateway says it for the client.
  await expect
    .poll(() => asked.mock.calls.map(([, , body]) => body))
    .toContainEqual(expect.objectContaining({ messageId: second.split('-')[0], outcome: 'unknown', source: 'check' }));
});
