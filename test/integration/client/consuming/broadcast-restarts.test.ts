import { describe, expect, test, vi } from 'vitest';
import { type ConsumerOptions, FileOffsetStore, type OffsetStore } from '../../../../src/index.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

/** Long enough for reading everything, and for saving the offsets. */
const RUN_MS = 30_000;

/** A new client has the newest route. */
async function send(
  { client }: Cluster,
  body: string,
  brokerName: string,
  queueId = 0,
  topic = 'prices',
): Promise<void> {
  await using sender = client();
  await sender.producer().send({ topic, body, queue: { topic, brokerName, queueId } });
}

function storeOf(kind: string, { options }: Cluster): OffsetStore | 'broker' {
  if (kind === 'broker') return kind;
  const file = new FileOffsetStore('/offsets', options.io.disk);
  return kind === 'file' ? file : { load: file.load.bind(file), save: file.save.bind(file) };
}

/** Runs the consumer once. @returns the bodies that it got, sorted */
async function runWith(
  kind: string,
  cluster: Cluster,
  options: Partial<ConsumerOptions> = {},
  meanwhile = async () => {},
): Promise<string[]> {
  const seen: string[] = [];
  await using client = cluster.client();
  const consumer = client.consumer({
    group: 'web',
    topics: ['prices'],
    messageModel: 'broadcasting',
    instanceName: 'web-1',
    offsetStore: storeOf(kind, cluster),
    consumeFromWhere: 'last',
    handler: (message) => void seen.push(message.text()),
    ...options,
  });
  await consumer.start();
  await meanwhile();
  await cluster.sleep(RUN_MS);
  return seen.sort((a, b) => a.localeCompare(b));
}

describe.each(['broker', 'file', 'store without hasTopic()'])(
  'a broadcasting consumer with its offsets in a %s',
  (kind) => {
    const run = runWith.bind(null, kind);

    test('reads the queues and broker groups that were added while it was stopped, but not the past of a further topic', () =>
      simulate(1, ['a', 'b'], async (cluster) => {
        const admin = cluster.client().admin();
        await admin.createTopic('prices', { queues: 1 }, ['a']);
        await admin.createTopic('stock', { queues: 1 }, ['a']);
        await send(cluster, 'before the first start', 'a');
        expect(await run(cluster)).toEqual([]);

        await admin.updateTopic('prices', { queues: 2 }, ['a', 'b']);
        await send(cluster, 'old queue', 'a');
        await send(cluster, 'added queue', 'a', 1);
        await send(cluster, 'added group', 'b');
        await send(cluster, 'further topic', 'a', 0, 'stock');

        expect(await run(cluster, { topics: ['prices', 'stock'] })).toEqual([
          'added group',
          'added queue',
          'old queue',
        ]);
        expect(await run(cluster)).toEqual([]);
      }));

    test('must say where it begins', () =>
      simulate(1, ['a'], async (cluster) => {
        const options = { group: 'web', topic: 'prices', messageModel: 'broadcasting', instanceName: 'web-1' } as const;

        expect(() => cluster.client().consumer({ ...options, offsetStore: storeOf(kind, cluster) })).toThrow(
          /^BAD_REQUEST: consumeFromWhere is required with an offsetStore.*'first'.*'last'/,
        );
      }));

    test('begins at its time in an added queue, too', () =>
      simulate(1, ['a'], async (cluster) => {
        const admin = cluster.client().admin();
        await admin.createTopic('prices', { queues: 1 });
        await run(cluster);

        await admin.updateTopic('prices', { queues: 2 });
        await send(cluster, 'early', 'a', 1);
        await cluster.sleep(2_000);
        const timeMs = cluster.options.io.clock.wallMs() - 1_000;
        await send(cluster, 'late', 'a', 1);

        expect(await run(cluster, { consumeFromWhere: { timeMs } })).toEqual(['late']);
      }));

    test.each(['returns', 'stays away'])(
      'gets only the new messages if a broker group is away at its first start, and %s',
      (end) =>
        simulate(1, ['a', 'b'], async (cluster) => {
          await cluster.client().admin().createTopic('prices', { queues: 1 });
          for (const brokerName of ['a', 'b']) await send(cluster, 'old', brokerName);
          await cluster.sleep(2_000);
          cluster.kill('b');

          const seen = await run(cluster, { sessionTimeoutMs: 2_000, heartbeatIntervalMs: 500 }, async () => {
            await send(cluster, 'new at a', 'a');
            if (end === 'stays away') return;
            await cluster.sleep(RUN_MS);
            cluster.start('b');
            await send(cluster, 'new at b', 'b');
          });

          expect(seen).toEqual(end === 'returns' ? ['new at a', 'new at b'] : ['new at a']);
        }),
    );
  },
);

describe('a broadcasting consumer with a file reads a topic whole that, while it was stopped, was', () => {
  const run = (cluster: Cluster) => runWith('file', cluster);

  test.each(['created', 'created again'])('%s', (change) =>
    simulate(1, ['a', 'b'], async (cluster) => {
      const admin = cluster.client().admin();
      if (change === 'created again') await admin.createTopic('prices', { queues: 1 }, ['a']);
      await run(cluster);

      if (change === 'created again') await admin.deleteTopic('prices');
      await admin.createTopic('prices', { queues: 1 }, ['b']);
      await send(cluster, 'missed', 'b');

      expect(await run(cluster)).toEqual(['missed']);
      expect(await run(cluster)).toEqual([]);
    }),
  );
});

test.each([
  [{}, 30],
  [{ maxAttempts: 2 }, 2],
])('a broadcasting handler that succeeds only at its 30th attempt, with %o, has %i attempts', (limit, expected) =>
  simulate(1, ['a'], async (cluster) => {
    await cluster.client().admin().createTopic('prices', { queues: 1 });
    let attempts = 0;
    const handler = (): void => {
      if (++attempts < 30) throw new Error('the database is busy');
    };

    await runWith('broker', cluster, { ...limit, handler, onError: () => {} }, async () => {
      await send(cluster, 'price', 'a');
      await cluster.sleep(600_000);
    });

    expect(attempts).toBe(expected);
  }),
);

test('a store without hasTopic() gets no offset for a topic that does not exist', () =>
  simulate(1, ['a'], async (cluster) => {
    const offsetStore = { load: vi.fn(), save: vi.fn() };

    await runWith('custom', cluster, { offsetStore });

    expect(offsetStore.save).not.toHaveBeenCalled();
  }));

describe.each(['broker', 'store without hasTopic()'])(
  'a topic is created while a consumer with a %s is stopped',
  (kind) => {
    test.each([
      ['first', ['0', '1']],
      ['last', []],
    ] as const)('from %s it gets %o', (consumeFromWhere, bodies) =>
      simulate(1, ['a'], async (cluster) => {
        const run = () => runWith(kind, cluster, { consumeFromWhere, onError: () => {} });
        await run();
        await cluster.client().admin().createTopic('prices', { queues: 2 });
        for (const queueId of [0, 1]) await send(cluster, String(queueId), 'a', queueId);

        expect(await run()).toEqual(bodies);
        expect(await run()).toEqual([]);
      }),
    );
  },
);
