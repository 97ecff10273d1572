import { expect, test } from 'vitest';
import type { ConsumeContext, JobHandler, LedgerClient } from '../../../src/index.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';
import { ensureFiller, insist, sleep } from '../../sim/workloads/workload.ts';
import type { Program } from './programs.ts';

const HOUR_MS = 3_600_000;
const LONGEST_MS = 40 * 24 * HOUR_MS;
const STAGES = 4;
/** Long enough for the consumers to get all that is due. */
const SHIFT_MS = 20_000;

const retryLater = (_: unknown, context: ConsumeContext): never => {
  context.retryDelayMs = LONGEST_MS;
  throw new Error('come back in 40 days');
};

/** By the name of their queue. */
const WAITS: Record<string, JobHandler> = {
  returned: (job) => job.giveBack(LONGEST_MS),
  failed: retryLater,
  paused: (job) => job.backOff(LONGEST_MS),
  resting: (job) => job.backOff(LONGEST_MS, { only: 'key' }),
};
const TOPICS = [...Object.keys(WAITS), 'stream'];

test('waits of 40 days outlast retention, restarts and the absence of all consumers', async () => {
  using world = new TwoSites(1, { replicas: 1 });
  const runs: string[] = [];
  const state = () => world.leader('east')?.stateMachine;
  const sleepFor = (ms: number): Promise<void> => {
    world.suspend(ms);
    return world.scheduler.run(world.scheduler.nowUs + 1_000 * ms);
  };

  /** The first run of each `paid` begins its wait. */
  const consume = async (client: LedgerClient): Promise<void> => {
    const handlerOf =
      <Message extends { text(): string }, Context extends ConsumeContext>(
        topic: string,
        wait: (message: Message, context: Context) => unknown,
      ) =>
      (message: Message, context: Context): unknown => {
        const isFirst = !runs.some((each) => each.startsWith(topic));
        runs.push(`${topic} ${message.text()} ${context.attempt}`);
        return isFirst ? wait(message, context) : undefined;
      };
    const onError = (): void => {};
    for (const [topic, wait] of Object.entries(WAITS))
      await client.jobs(topic).work(handlerOf(topic, wait), { ordered: 'key', onError });
    const handler = handlerOf('stream', retryLater);
    await client.consumer({ group: 'stream', topic: 'stream', consumeFromWhere: 'first', handler, onError }).start();
  };
  const shift: Program = async (client, io) => {
    await insist(io, () => client.jobs('returned').counts());
    await consume(client);
    await sleep(io, SHIFT_MS);
  };

  await world.install();
  await world.use(async (client, io) => {
    await ensureFiller(io, client, 'filler');
    for (const topic of TOPICS) await insist(io, () => client.admin().createTopic(topic, { queues: 1 }));
    await client.producer().send({ topic: 'stream', body: 'paid' });
    for (const topic of Object.keys(WAITS))
      await client.jobs(topic).addMany(['paid', 'shipped'].map((body) => ({ body, orderingKey: 'o-1' })));
    await shift(client, io);
  });
  expect(new Set(runs)).toEqual(new Set(TOPICS.map((topic) => `${topic} paid 1`)));

  for (let stage = 1; stage <= STAGES; stage++) {
    const { endPosition } = state() ?? expect.unreachable();
    await world.use(async (client, io) => {
      const producer = client.producer({ compressType: 'none' });
      for (let i = 0; i < 40; i++)
        await insist(io, () => producer.send({ topic: 'filler', body: new Uint8Array(40_000) }));
    });
    await sleepFor((LONGEST_MS - HOUR_MS) / STAGES);
    await world.until('retention has passed the jobs', () => (state()?.startPosition() ?? 0) > endPosition);

    for (const host of world.hosts('east')) {
      world.kill(host, 'power');
      world.start(host);
    }
    await world.use(shift);
    expect(runs, `stage ${stage}`).toHaveLength(TOPICS.length);
  }

  await sleepFor(HOUR_MS);
  await world.use(shift);
  const of = (topic: string): string[] => runs.filter((each) => each.startsWith(topic)).slice(1);
  for (const topic of ['returned', 'paused', 'resting'])
    expect(of(topic)).toEqual([`${topic} paid 1`, `${topic} shipped 1`]);
  expect(of('failed')).toEqual(['failed paid 2', 'failed shipped 1']);
  expect(of('stream')).toEqual(['stream paid 2']);
}, 120_000);
