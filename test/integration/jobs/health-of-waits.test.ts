import { expect, test } from 'vitest';
import { HEALTH_STEP_MS } from '../../../src/protocol/operations/job-health.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { inLab, type Lab, range } from './seals/lab.ts';

const topic = 'calls';

async function troublesIn(lab: Lab, brokerName: string, steps: number): Promise<string[]> {
  const kinds = new Set<string>();
  for (const _ of range(steps)) {
    await lab.sleep(HEALTH_STEP_MS);
    const { queues } = await lab.ask(brokerName, Op.jobQueueHealth, {
      from: '',
      countsDelayed: false,
      withStreams: true,
    });
    for (const { trouble } of queues) kinds.add(trouble?.exactKind ?? trouble?.kind ?? 'none');
  }
  return [...kinds];
}

const AT_SEAL = 'wait until the older ones in broker group a are finished';
const READERS: [string, string, (lab: Lab, handler: () => Promise<void>) => Promise<unknown>][] = [
  [
    'an ordered stream',
    AT_SEAL,
    ({ app }, handler) => app.consumer({ group: topic, topic, ordered: true, handler }).start(),
  ],
  ['a queue with order by key', AT_SEAL, ({ app }, handler) => app.jobs(topic).work(handler, { ordered: 'key' })],
  ['a queue with order by queue', AT_SEAL, ({ app }, handler) => app.jobs(topic).work(handler, { ordered: true })],
  [
    'a queue with a limit',
    'wait while a uses the limit',
    async ({ app }, handler) => {
      await app.jobs(topic).work(handler, { concurrency: 8 });
      await app.jobs(topic).limit({ concurrency: 1 });
    },
  ],
];

test.each(READERS)('%s is healthy in its new broker group while the old one works its backlog off', (_, wait, read) =>
  inLab(1, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
    await read(lab, () => lab.sleep(2_000));
    await lab.sleep(1_000);
    const producer = lab.app.producer();
    const send = () => producer.sendBatch(range(80).map(() => ({ topic, orderingKey: 'k', body: '' })));
    await send();
    await lab.move(topic, 'b');
    await send();

    expect(await troublesIn(lab, 'b', 13)).toEqual(['none']);
    expect(await lab.explain(topic, ['a', 'b'])).toContain(wait);
  }),
);

test('a long wait at a seal is a trouble, also in a quiet queue, and its cause names an older job', () =>
  inLab(1, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 1 }, ['a']);
    const jobs = lab.app.jobs(topic);
    await jobs.work(() => lab.sleep(20_000), { ordered: true });
    await jobs.addMany(range(120).map(() => ({ body: '', orderingKey: 'k' })));
    await lab.move(topic, 'b');
    await jobs.add('', { orderingKey: 'k' });
    await lab.sleep(32 * 60_000);

    const { queues } = await lab.ask('b', Op.jobQueueHealth, { from: '', countsDelayed: false });
    expect(queues).toMatchObject([{ trouble: { kind: 'limited', exactKind: 'sealed' } }]);
    expect(await lab.explain(topic, ['a', 'b'])).toMatch(/offset 9\d of the queue calls a\/0.*group end-wait calls/);
  }));

test.each([
  ['its own progress excuses', true, ['none']],
  ["another job's progress does not excuse", false, ['none', 'skipping']],
])('%s a long scheduled job', (_, reports, troubles) =>
  inLab(1, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 1 }, ['a']);
    const jobs = lab.app.jobs(topic);
    let started = 0;
    await jobs.work(
      async (job) => {
        const isOther = started++ === 0;
        for (const done of range(30)) {
          if (isOther || reports) await job.setProgress({ done, total: 30 });
          await lab.sleep(10_000);
        }
      },
      { concurrency: 2 },
    );
    await jobs.add('other');
    await lab.until(() => started === 1);
    await jobs.setSchedule('stock', { everyMs: 5_000, skipIfUnfinished: true });

    expect(await troublesIn(lab, 'a', 25)).toEqual(troubles);
  }),
);
