import { expect, test } from 'vitest';
import { Op } from '../../../../src/protocol/operations.ts';
import { type Handle, inLab, type Lab, range } from './lab.ts';

const topic = 'orders';

/** A queue in a, ordered by key, whose jobs have one key and take a second each. */
async function open(lab: Lab) {
  await lab.topics.drain('c');
  await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
  const jobs = lab.app.jobs(topic);
  await jobs.register();
  await lab.app.admin().setGroupSettings(topic, { order: 'key' });

  const runs: { body: string; token: number }[] = [];
  const handler: Handle = async (job, { fencingToken }) => {
    runs.push({ body: job.text(), token: fencingToken });
    await lab.sleep(1_000);
  };
  await jobs.work(handler, { ordered: 'key', onError: () => {} });

  const tokensOf = (body: string) => runs.filter((run) => run.body === body).map(({ token }) => token);
  return {
    jobs,
    add: (body: string, count = 1) => jobs.addMany(range(count).map(() => ({ body, orderingKey: 'k' }))),
    begun: (body: string, count = 1) => lab.until(() => tokensOf(body).length >= count, 180_000),
    expectAbove: (newer: string, older: string) => expect(Math.min(...tokensOf(newer))).toBeGreaterThan(Math.max(...tokensOf(older))),
  };
}

test.each([0, 60_000])('after a drain without flags, newer jobs have the higher tokens; the old group is down for %i ms', (downMs) =>
  inLab(1, async (lab) => {
    const { add, begun, expectAbove } = await open(lab);
    await add('old', 30);
    await lab.topics.drain('a');
    if (downMs > 0) await lab.restart('a', downMs);
    await begun('old', 30);

    await add('new');
    await begun('new');
    expectAbove('new', 'old');
  }),
);

test('tokens rise through a drain that is undone before its wait has ended', () =>
  inLab(1, async (lab) => {
    const { jobs, add, begun, expectAbove } = await open(lab);
    // The log of a becomes the longer one, so its tokens are the higher ones.
    for (const _ of range(100)) await jobs.add('later', { delayMs: 9_000_000 });
    await add('first', 3);
    await lab.topics.drain('a');
    await add('second');
    await lab.topics.open('a');
    await add('third');

    await begun('third');
    expectAbove('second', 'first');
    expectAbove('third', 'second');
  }));

test('an old broker group that returns after the end of a wait does not fence out newer jobs', () =>
  inLab(1, async (lab) => {
    const { add, begun, expectAbove } = await open(lab);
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
