/** The order that one worker asks for applies to every pop of its group. */
import { expect, test } from 'vitest';
import type { JobQueue, PoppedMessage, WorkOptions } from '../../../src/index.ts';
import { HttpWorker, SocketlessHttp } from '../../tools/support/http-jobs.ts';
import { type Cluster, simulate } from './cluster.ts';
import { inLab, type Lab } from './seals/lab.ts';

const WORK_MS = 1_000;
/** Longer than a new leader waits for the workers of the earlier one, and than a pop is parked. */
const SETTLED_MS = 60_000;
const WARNING = /gets the jobs of steps as with `ordered: ('key'|true)`.*false ends the order/;

async function sceneOf(cluster: Cluster) {
  const app = cluster.client();
  await app.admin().createTopic('steps', { queues: 1 });
  const steps = app.jobs('steps');
  const runs = { now: 0, most: 0, ended: 0 };
  const run = async (): Promise<void> => {
    runs.most = Math.max(runs.most, ++runs.now);
    await cluster.sleep(WORK_MS);
    runs.now--;
    runs.ended++;
  };
  const work = (options: WorkOptions = {}) => cluster.client().jobs('steps').work(run, options);

  /** @returns how many of these jobs have run at once */
  const overlapOf = async (keys: readonly string[], queue: JobQueue = steps): Promise<number> => {
    Object.assign(runs, { most: 0, ended: 0 });
    await queue.addMany(keys.map((orderingKey) => ({ body: 'x', orderingKey })));
    await cluster.sleep(SETTLED_MS);
    expect(runs.ended).toBe(keys.length);
    return runs.most;
  };
  const restart = async (): Promise<void> => {
    cluster.kill('a');
    cluster.start('a');
    await cluster.sleep(SETTLED_MS);
  };
  return { ...cluster, app, run, work, overlapOf, restart };
}
type Scene = Awaited<ReturnType<typeof sceneOf>>;

const inScene = (run: (scene: Scene) => Promise<void>, settings: object = {}): Promise<void> =>
  simulate(1, ['a'], async (cluster) => run(await sceneOf(cluster)), settings);

const ONE_KEY = ['k', 'k', 'k', 'k', 'k', 'k'];
const TWO_KEYS = ['k', 'l', 'k', 'l', 'k', 'l'];

/** Each begins to take jobs without naming an order. */
const FOLLOWERS: Record<string, (scene: Scene) => unknown> = {
  'a worker': ({ work }) => work(),
  'workers over HTTP': ({ client, run }) =>
    ['w1', 'w2', 'w3'].map(
      (name) =>
        new HttpWorker(new SocketlessHttp(client()), 'steps', `worker=${name}`, () => run().then(() => ['finish', ''])),
    ),
  'a program that pops': ({ client, run }) => {
    const consumer = client().popConsumer({ group: 'steps', topic: 'steps', consumeFromWhere: 'first' });
    const finish = (job: PoppedMessage) => run().then(() => job.ack());
    void (async () => {
      for (;;) for (const job of await consumer.pop(10).catch(() => [])) void finish(job);
    })();
  },
};
const CASES = Object.keys(FOLLOWERS).flatMap((follower) =>
  (['key', true] as const).map((each) => [follower, each] as const),
);

test.each(CASES)('%s keeps the order of a worker with ordered: %s, also after it and its leader', (follower, ordered) =>
  inScene(async (scene) => {
    await FOLLOWERS[follower]?.(scene);
    expect(await scene.overlapOf(ONE_KEY)).toBeGreaterThan(1);

    const worker = await scene.work({ ordered });
    await scene.sleep(100);
    expect(await scene.overlapOf(ONE_KEY)).toBe(1);

    await worker.close();
    await scene.restart();
    expect(await scene.overlapOf(ONE_KEY)).toBe(1);
    expect(await scene.overlapOf(TWO_KEYS)).toBe(ordered === 'key' ? 2 : 1);
  }),
);

test.each([
  ['key', false, ONE_KEY],
  [true, false, TWO_KEYS],
  [true, 'key', TWO_KEYS],
] as const)('ordered: %s outranks %s, with one warning, until its workers have left', (strict, weak, keys) =>
  inScene(async ({ work, overlapOf, restart, sleep, warnings }) => {
    const worker = await work({ ordered: strict, onError: () => {} });
    await work({ ordered: weak, onError: () => {} });
    await sleep(SETTLED_MS);
    expect(await overlapOf(keys)).toBe(1);
    expect(warnings).toEqual([expect.stringMatching(WARNING)]);

    await restart();
    expect(await overlapOf(keys)).toBe(1);

    await worker.close();
    await sleep(SETTLED_MS);
    expect(await overlapOf(keys)).toBeGreaterThan(1);
  }),
);

const GROWTHS: Record<string, (lab: Lab) => Promise<unknown>> = {
  moves: (lab) => lab.move('steps', 'b'),
  spreads: ({ app }) => app.admin().updateTopic('steps', { queues: 1 }, ['a', 'b', 'c']),
};

test.each(Object.entries(GROWTHS))('an order follows a queue that %s while its ordered workers are away', (_, grow) =>
  inLab(1, async (lab) => {
    await lab.app.admin().createTopic('steps', { queues: 1 }, ['a']);
    const steps = lab.app.jobs('steps');
    const worker = await steps.work(() => {}, { ordered: 'key' });
    await lab.sleep(WORK_MS);
    await worker.close();
    await grow(lab);
    await lab.sleep(SETTLED_MS);

    const keys = [...'abcdefghijkl'];
    const added = await steps.addMany([...keys, ...keys].map((orderingKey) => ({ body: 'x', orderingKey })));
    const follower = lab.app.popConsumer({ group: 'steps', topic: 'steps', consumeFromWhere: 'first' });
    const taken: PoppedMessage[] = [];
    for (const _ of keys) taken.push(...(await follower.pop(100, WORK_MS)));

    expect(added.map(({ brokerName }) => brokerName)).toContain('b');
    expect(taken).toHaveLength(keys.length);
  }),
);

test('an order that has ended stays ended after a restart', () =>
  inScene(async ({ work, overlapOf, restart, sleep }) => {
    for (const ordered of ['key', false] as const) {
      await using _worker = await work({ ordered });
      await sleep(SETTLED_MS);
    }
    await restart();
    await work();
    expect(await overlapOf(ONE_KEY)).toBe(ONE_KEY.length);
  }));

test('an order ends with its group', () =>
  inScene(async ({ app, work, overlapOf, sleep }) => {
    const worker = await work({ ordered: 'key' });
    await overlapOf(ONE_KEY);
    await worker.close();
    await sleep(SETTLED_MS);
    await app.admin().deleteGroup('steps', { force: true });

    await work();
    await sleep(SETTLED_MS);
    expect(await overlapOf(ONE_KEY)).toBe(ONE_KEY.length);
  }));

test("an order applies neither to the group's other topics nor to the topic's other groups", () =>
  inScene(async ({ app, run, overlapOf, warnings }) => {
    await app.jobs('steps').work(() => {}, { ordered: 'key' });
    await app.admin().createTopic('other', { queues: 1 });
    const other = app.jobs('other', { group: 'steps' });
    await other.work(run);
    expect(await overlapOf(ONE_KEY, other)).toBe(ONE_KEY.length);

    await app.popConsumer({ group: 'audit', topic: 'steps', consumeFromWhere: 'first', handler: run }).start();
    expect(await overlapOf(ONE_KEY)).toBe(ONE_KEY.length);
    expect(warnings).toEqual([]);
  }));

test("the group's setting outranks its workers, without a warning", () =>
  inScene(async ({ app, work, overlapOf, warnings }) => {
    await app.admin().setGroupSettings('steps', { order: 'key' });
    await work({ ordered: true });
    await work();
    expect(await overlapOf(TWO_KEYS)).toBe(2);
    expect(warnings).toEqual([]);
  }));
