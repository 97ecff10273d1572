import { expect, test, vi } from 'vitest';
import { NO_METRICS } from '../../../src/broker/ports.ts';
import { type Cluster, simulate } from './cluster.ts';

const WARNING = /of consumer group steps takes jobs of steps without `ordered`.*ledgermq group set steps --order key/;

test.each([
  ['key', false],
  [false, 'key'],
  [true, false],
] as const)('workers with ordered: %s and %s keep working, and each is warned once', (first, second) =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    using event = vi.spyOn(NO_METRICS, 'event');
    await client().admin().createTopic('steps', { queues: 1 });
    const handler = vi.fn();
    for (const ordered of [first, second]) await client().jobs('steps').work(handler, { ordered });
    const steps = client().jobs('steps');
    for (let i = 0; i < 10; i++) {
      await steps.add('x', { orderingKey: 'k' });
      await sleep(20_000);
    }

    expect(handler).toHaveBeenCalledTimes(10);
    expect(event.mock.calls.filter(([name]) => name === 'worker breaks the order')).toHaveLength(1);
    expect(warnings).toEqual([expect.stringMatching(WARNING), expect.stringMatching(WARNING)]);
  }),
);

const HARMLESS: Record<string, (app: ReturnType<Cluster['client']>, cluster: Cluster) => Promise<unknown>> = {
  'has closed': async (app, { sleep }) => {
    await using _worker = await app.jobs('steps').work(() => {});
    await sleep(1_000);
  },
  'reads another topic': (app) => app.jobs('other', { group: 'steps' }).work(() => {}),
  "obeys the group's order": async (app) => {
    await app.jobs('steps').work(() => {});
    await app.admin().setGroupSettings('steps', { order: 'key' });
  },
};

test.each(Object.entries(HARMLESS))('a worker without order causes no warning if it %s', (_, begin) =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    for (const topic of ['steps', 'other']) await app.admin().createTopic(topic, { queues: 1 });
    await begin(app, cluster);
    await app.jobs('steps').work(() => {}, { ordered: 'key' });
    await cluster.sleep(60_000);

    expect(cluster.warnings).toEqual([]);
  }),
);
