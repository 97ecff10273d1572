import { describe, expect, test } from 'vitest';
import type { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

interface Closable {
  start(): Promise<void>;
  close(): Promise<void>;
}
const errors: unknown[] = [];
const onError = (error: unknown): void => void errors.push(error);
const plain = { group: 'cg', topics: ['t'], consumeFromWhere: 'first', onError } as const;
const fails = (): never => {
  throw new Error('not yet');
};
/** Each has pending work when it closes. */
const KINDS: Readonly<Record<string, (client: LedgerClient) => Closable>> = {
  concurrent: (client) => client.consumer({ ...plain, handler: () => {} }),
  'concurrent, failing': (client) => client.consumer({ ...plain, handler: fails }),
  'concurrent, hanging': (client) =>
    client.consumer({
      ...plain,
      handler: () => new Promise(() => {}),
      consumeTimeoutMs: 60_000,
      releaseTimeoutMs: 5_000,
    }),
  'concurrent, throttled': (client) => client.consumer({ ...plain, handler: () => {}, maxMessagesPerSecond: 1 }),
  orderly: (client) => client.consumer({ ...plain, ordered: true, handler: fails }),
  broadcasting: (client) =>
    client.consumer({ ...plain, messageModel: 'broadcasting', offsetStore: 'memory', handler: fails }),
  'a topic that is not there': (client) => client.consumer({ ...plain, topics: ['none'], handler: () => {} }),
  iterated: (client) => {
    const consumer = client.consumer(plain);
    return {
      start: async () => {
        for await (const message of consumer) await message.ack();
      },
      close: () => consumer.close(),
    };
  },
  pop: (client) => client.popConsumer({ group: 'cg', topic: 't', handler: () => {}, onError }),
};

describe.each(Object.keys(KINDS))('%s', (kind) => {
  test.each(['while it works', 'without a leader', 'at once', 'with its client'])(
    'closed %s: no timer and no promise is left',
    async (when) => {
      const group = new ScriptedGroup();
      const { clock } = group;
      const queues = [{ topic: 't', queueId: 0, committedOffset: -1, epoch: 1 }];
      group.assignment = { group: 'cg', member: '', epoch: 1, queues, revoking: [] };
      // No pings: their deadlines are timers that come and go.
      const client = group.client({ keepAliveMs: 1e9, routeRefreshMs: 1e9 });
      const producer = client.producer();
      for (let i = 0; i < 5; i++) void producer.send({ topic: 't', body: `m${i}` });
      await clock.run(60_000);
      const before = clock.armedCount;
      const consumer = (KINDS[kind] as (client: LedgerClient) => Closable)(client);
      const pending = new Set<string>();
      const follow = (what: string, work: Promise<void>): void => {
        const end = (): void => void pending.delete(what);
        pending.add(what);
        work.then(end, end);
      };
      follow('start', consumer.start());
      if (when !== 'at once') await clock.run(1_000);
      if (when === 'without a leader') group.leader = 0;
      if (when !== 'with its client') {
        follow('close', consumer.close());
        await clock.run(60_000);
        expect(clock.armedCount).toBe(before);
      }
      const told = errors.length;
      follow('client', client.close());
      await clock.run(20_000);
      expect([...pending]).toEqual([]);
      expect(clock.armedCount).toBe(0);
      expect(errors.slice(told)).toEqual([]);
    },
  );
});
