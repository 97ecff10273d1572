/** Only a job that a handler has finished is `finished`, and a removed job cannot be read. */
import { describe, expect, test } from 'vitest';
import {
  type AddOptions,
  type JobQueue,
  type JobQueueOptions,
  type LedgerClient,
  type LedgerError,
  NonRetryableError,
  type PoppedMessage,
} from '../../../src/index.ts';
import { dlqTopicOf, SCHEDULE_TOPIC, WHEEL_TOPIC } from '../../../src/protocol/names.ts';
import { type Cluster, simulate } from './cluster.ts';

const HOUR_MS = 3_600_000;
const QUIET = { onError: () => {} };

interface Scene {
  readonly cluster: Cluster;
  readonly client: LedgerClient;
  readonly queue: JobQueue;
}

function inQueue(play: (scene: Scene) => Promise<void>, options: JobQueueOptions = {}): Promise<void> {
  return simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('hooks', { queues: 1 });
    await play({ cluster, client, queue: client.jobs('hooks', options) });
  });
}

async function restart({ cluster }: Scene): Promise<void> {
  cluster.kill('a');
  cluster.start('a');
  await cluster.sleep(5_000);
}

type Handler = (job: PoppedMessage) => void;
type Start = (scene: Scene, handler: Handler, options: object) => Promise<{ close(): Promise<void> }>;

const WORKERS: Record<string, Start> = {
  plain: ({ queue }, handler, options) => queue.work(handler, options),
  ordered: ({ queue }, handler, options) => queue.work(handler, { ...options, ordered: true }),
  limited: async ({ queue }, handler, options) => {
    await queue.limit({ messages: 100, perMs: 1_000 });
    return queue.work(handler, options);
  },
  batch: ({ queue }, handler, options) =>
    queue.work({ ...options, batchSize: 4, batchHandler: (jobs) => jobs.forEach(handler) }),
};

interface End {
  readonly state: string;
  readonly added?: AddOptions;
  readonly queue?: JobQueueOptions;
  readonly worker?: object;
  /** Its handler fails this job. */
  readonly fails?: true;
  /** Before any worker starts. */
  before?(scene: Scene, msgId: string): Promise<unknown>;
  /** After a worker has had some seconds. */
  later?(scene: Scene): Promise<unknown>;
}

const skip = ({ client }: Scene) => client.admin().resetOffsets('hooks', 'hooks', 'last');
const retryAfter = (ms: number) => ({ maxAttempts: 1_000, retryBackoffBaseMs: ms, retryBackoffCapMs: ms });

const ENDS: Record<string, End> = {
  'finishes in time': { state: 'finished', added: { ttlMs: 2_000 } },
  'expires while it waits': { state: 'expired', added: { ttlMs: 200 }, before: ({ cluster }) => cluster.sleep(600) },
  'fails until it expires': { state: 'expired', added: { ttlMs: 2_000 }, fails: true, worker: retryAfter(200) },
  'is filtered out': {
    state: 'unknown',
    added: { tag: 'other' },
    queue: { group: 'audit', consumeFromWhere: 'first' },
    worker: { filter: 'wanted' },
  },
  'is skipped while it waits': { state: 'unknown', before: skip },
  'is skipped before its retry': { state: 'unknown', fails: true, worker: retryAfter(HOUR_MS), later: skip },
  'is removed': { state: 'removed', before: ({ queue }, msgId) => queue.remove(msgId) },
  'is skipped, and runs after a second reset': {
    state: 'finished',
    before: (scene) => skip(scene).then(() => scene.client.admin().resetOffsets('hooks', 'hooks', 'first')),
  },
};

describe.each(Object.entries(ENDS))('a job that %s', (_, end) => {
  const cases = Object.keys(WORKERS).flatMap((kind) => [false, true].map((keepResult) => [kind, keepResult] as const));

  test.each(cases)(`is ${end.state} (%s worker, keepResult: %s)`, (kind, keepResult) =>
    inQueue(async (scene) => {
      const { cluster, queue } = scene;
      const finished: string[] = [];
      const handler: Handler = (job) => {
        if (end.fails && job.text() === 'subject') throw new Error('status 503');
        finished.push(job.text());
      };
      const add = (body: string, more?: AddOptions) =>
        queue.add(body, { tag: 'wanted', orderingKey: body, keepResult: keepResult && 'state', ...more } as AddOptions);

      const subject = await add('subject', end.added);
      await end.before?.(scene, subject.msgId);
      const worker = await WORKERS[kind]?.(scene, handler, { ...QUIET, ...end.worker });
      await cluster.sleep(5_000);
      await end.later?.(scene);
      const next = await add('next');
      await queue.idle();
      await worker?.close();
      await restart(scene);

      const states = await Promise.all([subject, next].map(async (job) => (await queue.state(job))?.state));
      expect(states).toEqual([end.state, 'finished']);
      expect(finished.includes('subject')).toBe(end.state === 'finished');
      if (keepResult)
        expect((await queue.outcome(subject)).state).toBe(end.state === 'finished' ? 'finished' : 'skipped');
    }, end.queue),
  );
});

/** Lets a worker kill, or else finish, all jobs that wait. */
async function workOff({ queue }: Scene, kills: boolean): Promise<void> {
  const worker = await queue.work(
    () => (kills ? Promise.reject(new NonRetryableError('no mailbox')) : undefined),
    QUIET,
  );
  await queue.idle();
  await worker.close();
}

test('a finished job is unknown after a reset has moved back before it, and another one has skipped it', () =>
  inQueue(async (scene) => {
    const job = await scene.queue.add('x');
    await workOff(scene, false);
    await scene.client.admin().resetOffsets('hooks', 'hooks', 'first');
    expect((await scene.queue.state(job))?.state).toBe('waiting');

    await skip(scene);
    expect((await scene.queue.state(job))?.state).toBe('unknown');
  }));

test.each([
  ['finished', (scene: Scene) => workOff(scene, false)],
  ['unknown', skip],
])('a retried dead letter has the state of its copy: %s', (state, end) =>
  inQueue(async (scene) => {
    const job = await scene.queue.add('x');
    await workOff(scene, true);
    expect((await scene.queue.state(job))?.state).toBe('deadLetter');

    await scene.queue.retry(job);
    await end(scene);
    expect((await scene.queue.state(job))?.state).toBe(state);
  }),
);

/** The bodies that lookups, searches and pulls return. An export consists of pulls. */
async function readable({ client, queue }: Scene, ids: readonly string[]): Promise<string[]> {
  const admin = client.admin();
  const puller = client.pullConsumer();
  const orNothing = (error: LedgerError) =>
    ['MESSAGE_NOT_FOUND', 'TOPIC_NOT_FOUND'].includes(error.code) ? null : Promise.reject(error);

  const messages = [...(await admin.queryMessages({ topic: 'hooks', key: 'customer' })).messages];
  const found = await Promise.all(
    ids.flatMap((id) => [admin.message(id).catch(orNothing), queue.get(id).then((job) => job?.message)]),
  );
  for await (const { message } of admin.deadLetters('hooks')) messages.push(message);

  for (const topic of ['hooks', dlqTopicOf('hooks'), WHEEL_TOPIC, SCHEDULE_TOPIC]) {
    for (let queueId = 0; ; queueId++) {
      const place = { topic, brokerName: 'a', queueId };
      const range = await puller.range(place).catch(() => null);
      if (range === null) break;
      for (let offset = range.minOffset; offset < range.maxOffset; offset++) {
        messages.push(...(await puller.pull(place, offset)).messages);
        found.push(await admin.message({ ...place, offset }).catch(orNothing));
      }
    }
  }
  return [...new Set([...messages, ...found].flatMap((message) => message?.text() ?? []))].sort();
}

interface Life {
  readonly added?: AddOptions;
  live?(scene: Scene): Promise<unknown>;
}

const die = (scene: Scene) => workOff(scene, true);
const dieAndRetry = (scene: Scene) => die(scene).then(() => scene.queue.retryAll());

const LIVES: Record<string, Life> = {
  waits: {},
  'is delayed': { added: { delayMs: 20_000 } },
  'is delayed by a level': { added: { delayTimeLevel: 3 } },
  'was delayed': { added: { delayMs: 100 }, live: ({ cluster }) => cluster.sleep(1_000) },
  'is dead': { live: die },
  'has died, and waits again': { live: dieAndRetry },
  'has died twice': { live: (scene) => dieAndRetry(scene).then(() => die(scene)) },
};

const REMOVALS: Record<string, (queue: JobQueue, msgId: string) => Promise<unknown>> = {
  'remove()': (queue, msgId) => queue.remove(msgId),
  'removeAll()': (queue) => queue.removeAll({ key: 'ann' }),
};

describe.each(Object.entries(LIVES))('a job that %s', (_, life) => {
  test.each(Object.entries(REMOVALS))('cannot be read after %s, unlike the rest of its batch', (_name, remove) =>
    inQueue(async (scene) => {
      const { cluster, queue } = scene;
      const jobs = ['al', 'ann', 'bob'].map((body) => ({ body, keys: ['customer', body], ...life.added }));
      const ids = (await queue.addMany(jobs)).map(({ msgId }) => msgId);
      await life.live?.(scene);
      expect(await readable(scene, ids)).toEqual(['al', 'ann', 'bob']);

      await remove(queue, ids[1] as string);
      expect(await readable(scene, ids)).toEqual(['al', 'bob']);

      // A cancellation is forgotten when it is due.
      await cluster.sleep(30_000);
      await workOff(scene, false);
      await restart(scene);
      expect(await readable(scene, ids)).toEqual(['al', 'bob']);
      expect((await queue.state(ids[1] as string))?.state).toBe('removed');
    }),
  );
});

describe('a dead letter that was retried', () => {
  const job = { keys: ['customer'], dedupKey: 'ann', dedupUntil: 'finished' } as const;
  const replace = ({ queue }: Scene) => queue.add('new', { ...job, replace: true });
  const purge = ({ client }: Scene) => client.admin().purgeDeadLetters('hooks');

  test.each([
    ['once', dieAndRetry],
    ['twice', (scene: Scene) => dieAndRetry(scene).then(() => dieAndRetry(scene))],
    ['and purged', (scene: Scene) => dieAndRetry(scene).then(() => purge(scene))],
  ])('%s cannot be read after a new job has replaced it', (_, live) =>
    inQueue(async (scene) => {
      const { msgId } = await scene.queue.add('old', job);
      await live(scene);
      await replace(scene);

      expect((await scene.queue.state(msgId))?.state).toBe('removed');
      expect(await readable(scene, [msgId])).toEqual(['new']);
    }),
  );

  test('keeps its letter if it runs while a new job takes its key', () =>
    inQueue(async (scene) => {
      const { client, queue } = scene;
      const { msgId } = await queue.add('old', job);
      await dieAndRetry(scene);
      await queue.work((running) => (running.text() === 'old' ? replace(scene) : undefined));
      await queue.idle();

      expect((await queue.state(msgId))?.state).toBe('finished');
      const letter = await client
        .admin()
        .message({ topic: dlqTopicOf('hooks'), brokerName: 'a', queueId: 0, offset: 0 });
      expect(letter.text()).toBe('old');
    }));
});

test('a removed job does not show its progress', () =>
  inQueue(async ({ queue }) => {
    const added = await queue.add('export');
    const postponed = Promise.withResolvers<unknown>();
    await queue.work(async (job) => {
      await job.setProgress('ann@example.com');
      postponed.resolve(await job.giveBack(HOUR_MS));
    });
    await postponed.promise;
    expect(await queue.state(added)).toMatchObject({ progress: 'ann@example.com' });

    await queue.remove(added);
    expect(await queue.state(added)).toEqual({ group: 'hooks', state: 'removed' });
  }));

test('a job that was removed before its group has an offset cannot be read', () =>
  inQueue(async (scene) => {
    const admin = scene.client.admin();
    const { msgId } = await scene.client.producer().send({ topic: 'hooks', body: 'ann', keys: ['customer'] });
    await admin.limitGroup('hooks', 'hooks', { concurrency: 1 });
    await admin.resetOffsets('other', 'hooks', 'first');
    await admin.deleteGroup('other');

    expect(await admin.removeJob('hooks', 'hooks', msgId)).toBe(true);
    expect(await readable(scene, [msgId])).toEqual([]);
  }));

test('a job of an unread topic is removed only after a registration, or retention would keep it for good', () =>
  inQueue(async ({ client, queue }) => {
    const admin = client.admin();
    const { msgId } = await client.producer().send({ topic: 'hooks', body: 'ann' });
    await admin.limitGroup('hooks', 'hooks', { concurrency: 1 });
    await expect(admin.removeJob('hooks', 'hooks', msgId)).rejects.toThrow('topic create hooks --workers hooks');

    await queue.register();
    expect(await queue.remove(msgId)).toBe(true);
  }));

test('a removed job stays readable while another group has it, but not through its own queue', () =>
  inQueue(async (scene) => {
    const { client, queue } = scene;
    const other = client.jobs('hooks', { group: 'other' });
    const { msgId } = await queue.add('ann', { keys: ['customer'] });
    await client.admin().resetOffsets('other', 'hooks', 'first');
    await other.register();

    await queue.remove(msgId);
    expect([await queue.get(msgId), (await other.get(msgId))?.message.text()]).toEqual([null, 'ann']);
    await other.remove(msgId);
    expect(await readable(scene, [msgId])).toEqual([]);
  }));

test('a removed job stays unreadable when its group is deleted, also after a successor with that name', () =>
  inQueue(async (scene) => {
    const { client, queue } = scene;
    const jobs = ['al', 'ann', 'bob'].map((body) => ({ body, keys: ['customer'] }));
    const ids = (await queue.addMany(jobs)).map(({ msgId }) => msgId);
    const found = async () =>
      (await client.admin().queryMessages({ topic: 'hooks', key: 'customer' })).messages.map((each) => each.text());

    await queue.remove(ids[1] as string);
    await client.admin().deleteGroup('hooks', { force: true });
    await restart(scene);
    expect((await found()).sort()).toEqual(['al', 'bob']);

    await client.admin().resetOffsets('hooks', 'hooks', 'first');
    await client.jobs('hooks').register();
    await queue.remove(ids[2] as string);
    await client.admin().deleteGroup('hooks', { force: true });
    expect(await found()).toEqual(['al']);
  }));

test.each([
  ['while they are delayed', 0],
  ['in their new queues', 40_000],
])('jobs that have followed their keys cannot be read after a removal %s', (_, waitMs) =>
  inQueue(async (scene) => {
    const { client, cluster, queue } = scene;
    const bodies = Array.from({ length: 12 }, (_, i) => `job-${i}`).sort((a, b) => (a < b ? -1 : 1));
    const jobs = bodies.map((body) => ({ body, orderingKey: body, keys: ['customer'], delayMs: 30_000 }));
    const ids = (await queue.addMany(jobs)).map(({ msgId }) => msgId);
    await client.admin().updateTopic('hooks', { queues: 4 });
    await cluster.sleep(waitMs);

    for (const id of ids.slice(4)) expect(await queue.remove(id)).toBe(true);
    expect(await readable(scene, ids)).toEqual(bodies.slice(0, 4));

    await cluster.sleep(40_000);
    await workOff(scene, false);
    expect(await readable(scene, ids)).toEqual(bodies.slice(0, 4));
    const states = await Promise.all(ids.map(async (id) => (await queue.state(id))?.state));
    expect(states).toEqual(ids.map((_id, i) => (i < 4 ? 'finished' : 'removed')));
  }),
);
