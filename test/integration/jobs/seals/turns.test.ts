/** A drained queue with a limit has its backlog in one broker group, and its new jobs in another. */
import { expect, test } from 'vitest';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { inLab, type Lab, range } from './lab.ts';

const RATE = { messages: 5, perMs: 1_000 };
const BY_PRIORITY = { settings: { priorities: 2 }, bulk: () => ({}), urgent: { priority: 1 } };
const BY_TENANT = {
  settings: { queues: 2 },
  bulk: (at: number) => ({ orderingKey: `large-${at % 4}` }),
  urgent: { orderingKey: 'small' },
};

async function drained(
  lab: Lab,
  kind: typeof BY_PRIORITY | typeof BY_TENANT,
  limit: object,
  workMs = (_: number) => 300,
) {
  await lab.app.admin().createTopic('mails', kind.settings, ['a']);
  const jobs = lab.app.jobs('mails');
  await jobs.register();
  await jobs.limit(limit);
  await jobs.addMany(range(3_000).map((at) => ({ body: 'bulk', ...kind.bulk(at) })));

  const seen = { running: 0, most: 0, bulk: 0, urgent: 0 };
  await jobs.work(
    async (job) => {
      seen.most = Math.max(seen.most, ++seen.running);
      await lab.sleep(job.text() === 'bulk' ? workMs(++seen.bulk) : 300);
      if (job.text() !== 'bulk') seen.urgent++;
      seen.running--;
    },
    { concurrency: 20 },
  );
  await lab.topics.drain('a');
  await lab.sleep(1_000);

  async function bulkIn(ms: number) {
    const before = seen.bulk;
    await lab.sleep(ms);
    return seen.bulk - before;
  }
  return {
    seen,
    bulkIn,
    addUrgent: (count: number) => jobs.addMany(range(count).map(() => ({ body: 'urgent', ...kind.urgent }))),
  };
}

const CASES = [
  { name: 'priorities and a rate', kind: BY_PRIORITY, limit: RATE, most: 3 },
  { name: 'priorities and a concurrency', kind: BY_PRIORITY, limit: { concurrency: 2 }, most: 2 },
  { name: 'fairness and a rate', kind: BY_TENANT, limit: { ...RATE, fair: true }, most: 3 },
];

test.each(seedsOr([1]).flatMap((seed) => CASES.map((each) => ({ ...each, seed }))))(
  'with $name, urgent jobs do not wait for the backlog, and the limit holds, seed $seed',
  ({ kind, limit, most, seed }) =>
    inLab(seed, async (lab) => {
      const { seen, addUrgent } = await drained(lab, kind, limit);
      await addUrgent(1);
      await lab.until(() => seen.urgent === 1, 4_000);
      await addUrgent(30);
      await lab.until(() => seen.urgent === 31, 30_000);
      expect(seen.most).toBeLessThanOrEqual(most);
    }),
);

test('the backlog keeps the whole rate while the new broker group has no jobs', () =>
  inLab(2, async (lab) => {
    const { bulkIn } = await drained(lab, BY_PRIORITY, RATE);
    expect(await bulkIn(60_000)).toBeGreaterThan(290);
  }));

test('the backlog gets its turns while the new broker group always has jobs', () =>
  inLab(3, async (lab) => {
    const { seen, bulkIn, addUrgent } = await drained(lab, BY_PRIORITY, RATE);
    await addUrgent(1_000);
    const bulk = await bulkIn(60_000);
    expect(Math.min(bulk, seen.urgent)).toBeGreaterThan(100);
    expect(bulk + seen.urgent).toBeLessThanOrEqual(302);
  }));

test('the backlog goes on while the new broker group is down', () =>
  inLab(4, async (lab) => {
    const { bulkIn } = await drained(lab, BY_PRIORITY, RATE);
    for (const name of ['b', 'c']) lab.kill(name);
    expect(await bulkIn(60_000)).toBeGreaterThan(290);
  }));

test.each([{ concurrency: 2 }, { messages: 300, perMs: 60_000 }])(
  'with the limit %j for each key, a new job does not stop the queue',
  (perKey) =>
    inLab(5, async (lab) => {
      const { bulkIn, addUrgent } = await drained(lab, BY_TENANT, { perKey }, (at) => (at === 1 ? 200_000 : 1_000));
      const alone = await bulkIn(20_000);
      await addUrgent(1);
      await lab.sleep(5_000);
      expect(await bulkIn(20_000)).toBeGreaterThan(0.9 * alone);
    }),
);

test('with an order, the backlog of a fair queue stays first, however long it takes', () =>
  inLab(6, async (lab) => {
    await lab.app.admin().createTopic('orders', { queues: 2 }, ['a']);
    const jobs = lab.app.jobs('orders');
    const add = (from: number, count: number) =>
      jobs.addMany(range(count).map((at) => ({ body: `${from + at}`, orderingKey: `o-${at % 8}` })));
    await jobs.register();
    await jobs.limit({ ...RATE, fair: true });
    await add(0, 160);

    const seen: { readonly key: string | undefined; readonly number: number }[] = [];
    await jobs.work((job) => void seen.push({ key: job.orderingKey, number: Number(job.text()) }), { ordered: 'key' });
    await lab.topics.drain('a');
    await add(160, 8);
    await lab.until(() => seen.length === 168, 60_000);
    expect(
      seen.filter(({ key, number }, at) =>
        seen.slice(0, at).some((earlier) => earlier.key === key && earlier.number > number),
      ),
    ).toEqual([]);
  }));
