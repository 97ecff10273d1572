import { expect, test } from 'vitest';
import { Op } from '../../../../src/protocol/operations.ts';
import { type Handle, inLab, type Lab, range } from './lab.ts';

const topic = 'orders';

/** A queue in a, ordered by key, whose jobs have one key and take a second each. */
async function open(lab: Lab, name = topic) {
  await lab.topics.drain('c');
  await lab.app.admin().createTopic(name, { queues: 2 }, ['a']);
  const jobs = lab.app.jobs(name);
  await jobs.register();
  await lab.app.admin().setGroupSettings(name, { order: 'key' });

  const runs: { body: string; token: number }[] = [];
  const handler: Handle = async (job, { fencingToken }) => {
    runs.push({ body: job.text(), token: fencingToken });
    await lab.sleep(1_000);
  };

  const tokensOf = (body: string) => runs.filter((run) => run.body === body).map(({ token }) => token);
  return {
    jobs,
    work: () => jobs.work(handler, { ordered: 'key', onError: () => {} }),
    add: (body: string, count = 1) => jobs.addMany(range(count).map(() => ({ body, orderingKey: 'k' }))),
    begun: (body: string, count = 1) => lab.until(() => tokensOf(body).length >= count, 180_000),
    expectAbove: (newer: string, older: string) =>
      expect(Math.min(...tokensOf(newer))).toBeGreaterThan(Math.max(...tokensOf(older))),
  };
}

test.each([0, 60_000])('after a drain, newer jobs have the higher tokens; the old group is down for %i ms', (downMs) =>
  inLab(1, async (lab) => {
    const { work, add, begun, expectAbove } = await open(lab);
    await work();
    await add('old', 30);
    await lab.topics.drain('a');
    if (downMs > 0) await lab.restart('a', downMs);
    await begun('old', 30);

    await add('new');
    await begun('new');
    expectAbove('new', 'old');
  }),
);

test.each([
  { detail: 'for one queue' },
  { detail: 'for two queues', hasEmptyQueue: true },
  { detail: 'and the worker starts later', startsLate: true },
])('tokens rise through a drain that is undone at once, $detail', ({ hasEmptyQueue, startsLate }) =>
  inLab(1, async (lab) => {
    const { jobs, work, add, begun, expectAbove } = await open(lab);
    if (!startsLate) await work();
    // An empty queue is back first, and lifts the tokens of all queues in a.
    if (hasEmptyQueue) await (await open(lab, 'empty')).work();
    // The log of a becomes the longer one, so its tokens are the higher ones.
    for (const _ of range(100)) await jobs.add('later', { delayMs: 9_000_000 });
    await add('first', 5);
    await lab.topics.drain('a');
    await add('second');
    await lab.topics.open('a');
    await add('third');
    if (startsLate) await lab.sleep(20_000).then(work);

    await begun('third');
    expectAbove('second', 'first');
    expectAbove('third', 'second');
  }),
);

test('an old broker group that returns after the end of a wait does not fence out newer jobs', () =>
  inLab(1, async (lab) => {
    const { work, add, begun, expectAbove } = await open(lab);
    await work();
    await add('old', 30);
    await lab.topics.move(topic, 'b');
    lab.kill('a');
    await lab.ask('b', Op.groupEndWait, { group: topic });
    await lab.sleep(5_000);
    lab.start('a');
    await begun('old', 30);

    await add('new');
    await begun('new');
    expectAbove('new', 'old');
  }));
