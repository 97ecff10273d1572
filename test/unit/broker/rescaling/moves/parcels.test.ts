import { expect, test, vi } from 'vitest';
import { PendingCommands } from '../../../../../src/broker/requests/proposals/pending-commands.ts';
import type { TimerCursor } from '../../../../../src/protocol/operations/moves.ts';
import { Op, type ResponseBody } from '../../../../../src/protocol/operations.ts';
import { Perm } from '../../../../../src/protocol/perm.ts';
import { BatchFlag, batchDelay } from '../../../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { DAY, SmallDisks } from '../../storage/retention/backlog/small-disks.ts';

const idOf = (low: number): string => `0102030405060708${String(low).padStart(16, '0')}`;
const RECORD = { topic: 'q', topicId: 7, perm: 6, messageType: 'normal', replication: 2, deleted: false } as const;
const PACK = { to: 'broker-b', above: 0, cursor: { list: 0, unit: 0 } };
const after = (delay: number) => ({ deferral: { flag: BatchFlag.delayMs, delay } });

class Group extends SmallDisks {
  /** Stores delayed batches in the topic `q`, and closes that. */
  async leave(batches = [makeBatch({ count: 3, ...after(30 * DAY) })]): Promise<this> {
    const own = { brokerName: 'broker-a', queues: 1 };
    await this.ask(Op.topicPut, { ...RECORD, version: 1, placement: [own] });
    for (const batch of batches) this.broker.sent(this.session, 'q', 0, batch);
    await this.ask(Op.topicPut, {
      ...RECORD,
      version: 2,
      placement: [
        { ...own, perm: Perm.read },
        { ...own, brokerName: 'broker-b' },
      ],
    });
    return this;
  }

  /** Makes it the new home of a queue that comes from broker-z. */
  async arrive(): Promise<this> {
    const placement = [
      { brokerName: 'broker-a', queues: 1 },
      { brokerName: 'broker-z', queues: 1, perm: Perm.read },
    ];
    await this.ask(Op.topicPut, { ...RECORD, version: 1, placement });
    return this;
  }

  async pack(above = 0) {
    const id = this.broker.request(this.session, Op.moveJobsOut, { topic: 'q', stored: 0, pack: { ...PACK, above } });
    await this.settle();
    const { parcel } = await this.ask(Op.moveJobsOut, { topic: 'q', stored: 0 });
    return { number: parcel?.number ?? 0, jobs: parcel?.jobs ?? [], raw: this.session.raws.get(id) };
  }

  receive({ raw, ...parcel }: Awaited<ReturnType<Group['pack']>>): number {
    return this.broker.request(this.session, Op.moveJobsIn, { topic: 'q', from: 'broker-z', ...parcel }, raw);
  }

  async waiting() {
    await this.settle();
    return (await this.ask(Op.delayList, { maxBuckets: 0, countsWaiting: true })).waiting;
  }

  async trim(): Promise<void> {
    const before = this.deletedSegments;
    this.fill(3);
    await this.check(4);
    expect(this.deletedSegments).toBeGreaterThan(before);
  }
}

test('a parcel outlasts trims and snapshots, and its jobs are neither delivered nor found here afterwards', async () => {
  const old = await new Group().leave();
  await old.trim();
  const parcel = await old.pack();
  expect(parcel.jobs).toHaveLength(3);
  await old.trim();
  old.expectSameElsewhere();
  expect(await old.pack()).toEqual(parcel);

  await old.ask(Op.moveJobsOut, { topic: 'q', stored: parcel.number });
  for (const days of [0, 30]) {
    await old.check(days);
    expect(await old.ask(Op.jobState, { topic: 'q', group: '', id: idOf(1) })).toEqual({ hasMore: false });
  }
  expect([await old.waiting(), old.state.timers.wheel.pending, await old.read('q')]).toEqual([0, 0, []]);
});

test.each([
  ['is cancelled', 2, (old: Group) => old.broker.request(old.session, Op.delayCancel, { topic: 'q', id: idOf(1) })],
  ['falls due', 0, (old: Group) => old.beginCheck(31)],
])('a job stays if it %s after the leader has read it', async (_, packed, interfere) => {
  const old = await new Group().leave();
  const { commit } = PendingCommands.prototype;
  const gate = Promise.withResolvers<void>();
  const held = vi.spyOn(PendingCommands.prototype, 'commit').mockImplementationOnce(function (
    this: PendingCommands,
    ...all
  ) {
    return gate.promise.then(() => commit.apply(this, all));
  });
  await old.pack();
  expect(held.mock.calls[0]?.[0]).toMatchObject({ type: 'parcelPack', jobs: { length: 3 } });
  held.mockRestore();

  interfere(old);
  await old.settle();
  gate.resolve();
  expect(await old.waiting()).toBe(packed);
});

test('each job is stored once, after a partial attempt, a restore, and two repetitions at a time', async () => {
  const parcel = await (await new Group().leave()).pack();
  const home = await new Group().arrive();
  const { replica } = home.broker;
  const propose = replica.propose.bind(replica);
  let batches = 0;
  replica.propose = (type, ...rest) =>
    type === EntryType.guarded && ++batches === 2 ? 'tooManyUncommitted' : propose(type, ...rest);
  home.receive(parcel);
  expect(await home.waiting()).toBe(1);
  home.expectSameElsewhere();
  expect(home.state.restore(home.state.snapshot())).toBe(true);

  const answers = [home.receive(parcel), home.receive(parcel)];
  expect([await home.waiting(), batches]).toEqual([3, 6]);
  expect(answers.map((id) => home.session.answers.get(id))).toEqual([{}, {}]);
});

test('a group that has forgotten its parcels numbers the next one above those that have arrived', async () => {
  const home = await new Group().arrive();
  for (const jobs of [3, 6]) {
    const { lastParcel } = await home.ask(Op.moveStatus, { topic: 'q' });
    home.receive(await (await new Group().leave()).pack(lastParcel));
    expect(await home.waiting()).toBe(jobs);
  }
});

test('a job that arrives overdue does not overtake one of its key whose timer is still to be delivered', async () => {
  const parcelOf = async (idLow: number) =>
    (await new Group().leave([makeBatch({ idLow, orderingKey: 'k', ...after(idLow * 1_000) })])).pack(idLow);
  const second = await parcelOf(2);
  const home = await new Group().arrive();
  home.receive(await parcelOf(1));
  await home.settle();

  home.broker.replica.passTime(3_000);
  home.receive(second);
  await home.settle();
  await home.check(1);
  expect(await home.read('q')).toEqual([1, 2]);
});

test('parcels take the jobs in the order of their due times, also if there are too many to sort at once', async () => {
  const count = 34_000;
  const delays = Array.from({ length: count }, (_, i) => DAY + ((i * 7_919) % count) * 100);
  const old = new Group({ segments: 10_000 });
  const { replica } = old.broker;
  Object.assign(replica, { log: Buffer.concat([replica.log], 1_000 * count) });
  await old.leave(delays.map((delay, idLow) => makeBatch({ idLow, ...after(delay) })));

  const duesMs: number[] = [];
  for (let cursor: TimerCursor | undefined = PACK.cursor, stored = 0; cursor !== undefined;) {
    const id = old.broker.request(old.session, Op.moveJobsOut, { topic: 'q', stored, pack: { ...PACK, cursor } });
    while (!old.session.answers.has(id)) await old.settle();
    const { parcel, next } = old.session.answers.get(id) as ResponseBody<'moveJobsOut'>;

    let at = 0;
    for (const { sizeBytes } of parcel?.jobs ?? []) {
      duesMs.push(batchDelay(old.session.raws.get(id) as Uint8Array, at));
      at += sizeBytes;
    }
    cursor = next;
    stored = parcel?.number ?? 0;
  }
  expect([duesMs.length, duesMs.findIndex((dueMs, i) => dueMs <= (duesMs[i - 1] ?? 0))]).toEqual([count, -1]);
}, 60_000);
