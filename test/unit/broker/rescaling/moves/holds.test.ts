import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { QueueState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { PendingCommands } from '../../../../../src/broker/requests/proposals/pending-commands.ts';
import { bucketOf } from '../../../../../src/broker/sending/delay/state/timer-wheel.ts';
import { WaitingReferences } from '../../../../../src/broker/sending/delay/waiting-references.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../../../src/protocol/record-batch.ts';
import { tagHash } from '../../../../../src/protocol/tag-hash.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { SecuredBroker } from '../../../../tools/support/broker/secured.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';
import { DAY, SmallDisks } from '../../storage/retention/backlog/small-disks.ts';

const RECORD = { topic: 'q', topicId: 7, perm: 6, messageType: 'normal', replication: 2, deleted: false } as const;
const recordOf = (version: number, queues: number) => ({
  ...RECORD,
  version,
  placement: [{ brokerName: 'broker-a', queues }],
});
/** Its hash is 98: the key has queue 0 of two, and queue 2 of four. */
const KEY = 'b';
const BY_WHEEL = { flag: BatchFlag.delayMs, delay: 1_000 };
const BY_LEVEL = { flag: BatchFlag.delayLevel, delay: 1 };
const PACK = { to: 'broker-a', above: 0, cursor: { list: 0, unit: 0 }, purpose: 'keys' } as const;

class Group extends SmallDisks {
  /** Stores a reminder in the topic `q`, which has two queues. */
  async remind(queueId: number, deferral: typeof BY_WHEEL | typeof BY_LEVEL = BY_WHEEL): Promise<this> {
    await this.ask(Op.topicPut, recordOf(1, 2));
    this.broker.sent(this.session, 'q', queueId, makeBatch({ orderingKey: KEY, deferral }));
    return this;
  }

  async grow(): Promise<void> {
    await this.ask(Op.moveArm, { topic: 'q', version: 1 });
    await this.ask(Op.topicPut, recordOf(2, 4));
  }

  /** The command's part. */
  async follow(): Promise<void> {
    await this.release();
    await this.ask(Op.moveSettle, { topic: 'q', hold: this.hold });
  }

  get hold(): number {
    return [...this.state.keyMoves.holds.values()][0]?.index ?? 0;
  }

  /** There is no other broker group to wait for. */
  async release(): Promise<void> {
    const pack = { ...PACK, releases: this.hold };
    const id = this.broker.request(this.session, Op.moveJobsOut, { topic: 'q', stored: 0, pack });
    await this.settle();

    const { number = 0, jobs = [] } = (await this.ask(Op.moveJobsOut, { topic: 'q', stored: 0 })).parcel ?? {};
    const parcel = { topic: 'q', from: 'broker-a', number, jobs };
    if (jobs.length > 0) this.broker.request(this.session, Op.moveJobsIn, parcel, this.session.raws.get(id));
    await this.settle();
    await this.ask(Op.moveJobsOut, { topic: 'q', stored: number });
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 100) {
      this.broker.replica.passTime(100);
      this.broker.clock.advance(100);
      await this.settle();
    }
  }

  /** The number of messages in each queue. */
  get sizes(): number[] | undefined {
    return this.state.topics.named('q')?.queues.map(({ nextOffset }) => nextOffset);
  }
}

const DEFERRALS = [
  ['the wheel', BY_WHEEL],
  ['a level', BY_LEVEL],
] as const;

test.each(DEFERRALS)('a held timer of %s outlasts days, trims and snapshots', async (_, deferral) => {
  const group = await new Group().remind(0, deferral);
  await group.grow();
  for (let round = 0; round < 3; round++) {
    group.fill(3);
    await group.check(4);
  }
  expect(group.deletedSegments).toBeGreaterThan(0);
  expect(group.sizes).toEqual([0, 0, 0, 0]);
  group.expectSameElsewhere();

  await group.follow();
  // It arrives with a timer for the next millisecond.
  group.broker.replica.passTime(1);
  group.broker.clock.advance(1);
  await group.settle();
  expect([group.sizes, group.state.keyMoves.holds.size]).toEqual([[0, 0, 1, 0], 0]);
  await group.check(1);
  expect([group.sizes, group.state.timers.wheel.pending]).toEqual([[0, 0, 1, 0], 0]);
});

test.each(DEFERRALS)(
  'a delivery from %s that the leader has gathered before the hold is refused',
  async (_, deferral) => {
    const group = await new Group().remind(0, deferral);
    await group.ask(Op.moveArm, { topic: 'q', version: 1 });

    // The record is proposed first, and has a log time at which the timer is due.
    group.broker.replica.passTime(2_000);
    group.broker.ask(group.session, Op.topicPut, newTopic(group.broker, 'other'));
    group.broker.request(group.session, Op.topicPut, recordOf(2, 4));
    group.broker.clock.advance(5_000);
    await nextTurn();
    await group.settle();
    expect(group.sizes).toEqual([0, 0, 0, 0]);
  },
);

describe.each(DEFERRALS)('the messages of a held batch of %s whose key stays', (_, deferral) => {
  async function heldBatch(): Promise<Group> {
    const group = new Group();
    await group.ask(Op.topicPut, recordOf(1, 2));
    const properties = ['d', KEY, 'd'].map((key): [string, string][] => [[Property.shardingKey, key]]);
    group.broker.sent(group.session, 'q', 0, makeBatch({ properties, deferral }));
    await group.grow();
    return group;
  }

  async function expectEachOnce(group: Group): Promise<void> {
    group.expectSameElsewhere();
    await group.follow();
    await group.check(2);
    const { cancelled, wheel } = group.state.timers;
    expect([group.sizes, wheel.pending, cancelled.messages]).toEqual([[2, 0, 1, 0], 0, 0]);
  }

  test('are delivered once, although the batch waits through trims', async () => {
    const group = await heldBatch();
    for (let round = 0; round < 3; round++) {
      group.fill(3);
      await group.check(4);
    }
    expect(group.deletedSegments).toBeGreaterThan(0);
    expect(group.sizes).toEqual([2, 0, 0, 0]);
    await expectEachOnce(group);
  });

  test('wait with it while the topic has no room for cancellations', async () => {
    const { maxCancelledMessagesSinceV10 } = StateLimits;
    const restore = () => void Object.assign(StateLimits, { maxCancelledMessagesSinceV10 });
    onTestFinished(restore);
    Object.assign(StateLimits, { maxCancelledMessagesSinceV10: 0 });

    const group = await heldBatch();
    await group.check(1);
    expect(group.sizes).toEqual([0, 0, 0, 0]);
    restore();
    await expectEachOnce(group);
  });
});

test('the messages that were split off leave room for those that must move', async () => {
  const { maxCancelledMessagesSinceV10 } = StateLimits;
  onTestFinished(() => void Object.assign(StateLimits, { maxCancelledMessagesSinceV10 }));
  Object.assign(StateLimits, { maxCancelledMessagesSinceV10: 20 });

  const group = new Group();
  await group.ask(Op.topicPut, recordOf(1, 2));
  const properties = ['d', KEY, 'd'].map((key): [string, string][] => [[Property.shardingKey, key]]);
  for (let i = 0; i < 9; i++) {
    const deferral = { ...BY_WHEEL, delay: 100 * (i + 1) };
    group.broker.sent(group.session, 'q', 0, makeBatch({ properties, deferral, idLow: 3 * i }));
  }
  await group.grow();
  await group.pass(1_000);

  const id = group.broker.request(group.session, Op.moveJobsOut, { topic: 'q', stored: 0, pack: PACK });
  await group.settle();
  expect(group.session.answers.get(id)).toMatchObject({ parcel: { number: 1 } });
});

describe('a level that waits for the wheel', () => {
  /** A new leader cannot read the bucket of one timer. The level's message is due after one second. */
  async function withUnreadable(delayMs: number): Promise<Group> {
    const group = new Group();
    await group.ask(Op.topicPut, recordOf(1, 2));
    await group.grow();
    await group.follow();
    for (const deferral of [{ ...BY_WHEEL, delay: 900 }, { ...BY_WHEEL, delay: delayMs }, BY_LEVEL]) {
      group.broker.sent(group.session, 'q', 0, makeBatch({ deferral }));
    }

    const { replica } = group.broker;
    const { index } = group.state.timers.wheel.known(bucketOf(replica.logTimeMs() + delayMs)) as QueueState;
    vi.spyOn(index, 'readUnits').mockRejectedValue(new Error('EIO'));
    onTestFinished(() => void vi.restoreAllMocks());

    await group.pass(500);
    replica.follow(replica.role().term + 1);
    replica.leadReady();
    await group.settle();
    return group;
  }

  test('does not keep it asleep while a later bucket cannot be read', async () => {
    const group = await withUnreadable(3_600_000);
    await group.pass(3_000);
    expect(group.sizes).toEqual([2, 0, 0, 0]);
  });

  test('reads its messages again only when the wheel has passed them', async () => {
    const group = await withUnreadable(900);
    await group.pass(600);
    const reads = vi.spyOn(WaitingReferences.prototype, 'of');
    await group.pass(1_000);
    expect([group.sizes, reads.mock.calls.length]).toEqual([[0, 0, 0, 0], 0]);

    vi.restoreAllMocks();
    await group.pass(1_200);
    expect(group.sizes).toEqual([3, 0, 0, 0]);
  });
});

describe('a successor', () => {
  /** It was sent after a release that found nothing, and whose pause has ended. */
  async function withSuccessor(): Promise<Group> {
    const group = new Group();
    await group.ask(Op.topicPut, recordOf(1, 2));
    await group.grow();
    await group.release();
    await group.pass(2_000);
    group.broker.sent(group.session, 'q', 2, makeBatch({ orderingKey: KEY, deferral: BY_LEVEL }));
    return group;
  }

  test('that was postponed after the release keeps the hold, also through a snapshot', async () => {
    const group = await withSuccessor();
    await group.pass(1_100);
    await group.ask(Op.moveSettle, { topic: 'q', hold: group.hold });
    expect([group.sizes, group.state.keyMoves.holds.size]).toEqual([[0, 0, 0, 0], 1]);
    group.expectSameElsewhere();

    await group.follow();
    await group.pass(100);
    expect([group.sizes, group.state.keyMoves.holds.size]).toEqual([[0, 0, 1, 0], 0]);
    group.expectSameElsewhere();
  });

  test('in the parcel of another command keeps the hold', async () => {
    const group = await withSuccessor();
    group.broker.request(group.session, Op.moveJobsOut, {
      topic: 'q',
      stored: 0,
      pack: { ...PACK, releases: group.hold },
    });
    await group.settle();
    await group.ask(Op.moveSettle, { topic: 'q', hold: group.hold });
    expect([group.state.moves.parcels.size, group.state.keyMoves.holds.size]).toEqual([1, 1]);
  });

  /** The entry is not applied yet. */
  function proposeSettle({ broker, hold: index, state }: Group): void {
    const topicId = state.topics.named('q')?.id ?? 0;
    const command = encodeCommand({ type: 'keyMoveSettle', topicId, index, asOf: state.appliedIndex });
    broker.replica.propose(EntryType.command, 0, 0, 0, command);
  }

  test('is not postponed behind the entry that ends the hold', async () => {
    const group = await withSuccessor();
    await nextTurn();
    group.broker.replica.passTime(1_000);
    group.broker.ask(group.session, Op.topicPut, newTopic(group.broker, 'other'));

    proposeSettle(group);
    group.broker.clock.advance(1_000);
    await nextTurn();
    await group.pass(100);
    expect([group.sizes, group.state.keyMoves.holds.size]).toEqual([[0, 0, 1, 0], 0]);
  });

  test('is not packed behind that entry', async () => {
    const group = await withSuccessor();
    proposeSettle(group);
    group.broker.request(group.session, Op.moveJobsOut, {
      topic: 'q',
      stored: 0,
      pack: { ...PACK, releases: group.hold },
    });
    await nextTurn();
    await group.pass(1_100);
    expect([group.sizes, group.state.moves.parcels.size]).toEqual([[0, 0, 1, 0], 0]);
  });
});

test('a message stays with an earlier one of its key whose timer is postponed while they are packed', async () => {
  const group = await new Group().remind(0);
  // The key `f` moves like KEY.
  for (const orderingKey of [KEY, 'f']) {
    const batch = makeBatch({ orderingKey, idLow: tagHash(orderingKey), deferral: { ...BY_WHEEL, delay: 30 * DAY } });
    group.broker.sent(group.session, 'q', 0, batch);
  }
  await group.grow();

  const { commit } = PendingCommands.prototype;
  const gate = Promise.withResolvers<void>();
  const held = vi.spyOn(PendingCommands.prototype, 'commit').mockImplementationOnce(function (
    this: PendingCommands,
    ...all
  ) {
    return gate.promise.then(() => commit.apply(this, all));
  });
  group.broker.request(group.session, Op.moveJobsOut, { topic: 'q', stored: 0, pack: PACK });
  await group.settle();
  expect(held.mock.calls[0]?.[0]).toMatchObject({ type: 'parcelPack', jobs: { length: 3 } });
  held.mockRestore();

  await group.check(1);
  gate.resolve();
  await group.settle();
  expect((await group.ask(Op.moveJobsOut, { topic: 'q', stored: 0 })).parcel?.jobs).toHaveLength(1);
});

test('a message stays if no former layout gave its key that queue, as with a custom selector before 0.8.0', async () => {
  const group = await new Group().remind(1);
  await group.grow();
  await group.follow();
  await group.check(1);
  expect(group.sizes).toEqual([0, 1, 0, 0]);

  const queueOf = async (queueId: number): Promise<number> =>
    (await group.ask(Op.moveKeyQueue, { topic: 'q', queueId, keyHash: tagHash(KEY) })).queueId;
  expect([await queueOf(0), await queueOf(1)]).toEqual([2, 1]);
});

test('a change by a client that cannot carry messages holds none, even after a command that has armed and died', async () => {
  const group = await new Group().remind(0);
  await group.ask(Op.moveArm, { topic: 'q', version: 1 });
  await group.ask(Op.topicPut, recordOf(2, 2));
  await group.ask(Op.topicPut, recordOf(3, 4));
  await group.check(1);
  expect(group.sizes).toEqual([1, 0, 0, 0]);
});

test('a walk does not end a hold that a later change has renewed', async () => {
  const group = await new Group().remind(0);
  await group.grow();
  const { delayed } = await group.ask(Op.moveStatus, { topic: 'q' });
  await group.ask(Op.moveArm, { topic: 'q', version: 2 });
  await group.ask(Op.topicPut, recordOf(3, 5));

  await group.ask(Op.moveSettle, { topic: 'q', hold: delayed?.hold ?? 0 });
  expect(group.state.keyMoves.holds.size).toBe(1);
});

test.each([
  ['Update', 0, {}],
  ['Update', 1, 'NO_PERMISSION'],
  ['Update,Pub', 1, 'NO_PERMISSION'],
  ['Update,Sub', 1, 'NO_PERMISSION'],
  ['Update,Pub,Sub', 1, {}],
])('the check of a user with %s, with %i delayed messages, gives %j', async (actions, messages, answer) => {
  const broker = new SecuredBroker();
  const { harness } = broker;
  const admin = harness.session('admin');
  harness.ask(admin, Op.topicPut, recordOf(1, 2));
  if (messages > 0) harness.sent(admin, 'q', 0, makeBatch({ deferral: { ...BY_WHEEL, delay: DAY } }));

  broker.put('u', [`${actions} Topic:q`]);
  const session = harness.session('u');
  const id = harness.request(session, Op.moveArm, { topic: 'q' });
  await nextTurn();
  expect(session.answers.get(id)).toEqual(answer);
});
