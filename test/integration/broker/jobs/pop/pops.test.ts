import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import {
  POP_CONSUMER_SILENCE_MS,
  type PopRequest,
  type PopResponse,
} from '../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { tagHash } from '../../../../../src/protocol/tag-hash.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';
import { MemoryIds } from '../../../../tools/support/fake-stores.ts';
import { pulledIds } from '../../../../tools/support/pulled-ids.ts';
import { changedTopic, deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

const INVISIBLE_MS = 10_000;
/** Turns of the event loop within which a pop that has something to give is answered. */
const TURNS = 20;

/** A leader at the newest level, topic T. */
function start(queues = 2): BrokerHarness {
  const broker = new BrokerHarness(
    {},
    undefined,
    {},
    { featureLevel: { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true } },
  );
  broker.replica.leadReady();
  broker.replica.settle();
  broker.ask(broker.session(), Op.topicPut, newTopic(broker, 'T', { queues }));
  return broker;
}

async function answered(broker: BrokerHarness, session: FakeSession, requestId: number): Promise<unknown> {
  for (let turn = 0; turn < TURNS && !session.answers.has(requestId); turn++) {
    broker.replica.settle();
    await Promise.resolve();
  }
  return session.answers.get(requestId);
}

const popRequest = (wanted: Partial<PopRequest>): PopRequest => ({
  group: 'g',
  topic: 'T',
  queueId: -1,
  maxMessages: 8,
  maxBytes: 1 << 20,
  invisibleMs: INVISIBLE_MS,
  waitMs: 0,
  from: 'first',
  ordered: false,
  maxAttempts: 100,
  tagHashes: [],
  ...wanted,
});

function pop(broker: BrokerHarness, session: FakeSession, wanted: Partial<PopRequest> = {}): Promise<PopResponse> {
  return answered(broker, session, broker.request(session, Op.pop, popRequest(wanted))) as Promise<PopResponse>;
}

const isAcked = ({ acked, baseOffset }: PopResponse, offset: number): boolean =>
  (((acked[(offset - baseOffset) >>> 5] ?? 0) >>> ((offset - baseOffset) & 31)) & 1) === 1;
const offsetsOf = (popped: PopResponse): number[] =>
  Array.from({ length: popped.count }, (_, i) => popped.baseOffset + i).filter((offset) => !isAcked(popped, offset));

function ack(
  broker: BrokerHarness,
  session: FakeSession,
  { queueId, checkpoint }: PopResponse,
  offsets: readonly number[],
): readonly number[] {
  const receipts = offsets.map((offset) => ({ queueId, checkpoint, offset }));
  return broker.ask(session, Op.popAck, { group: 'g', topic: 'T', receipts }).errors;
}

function fill(broker: BrokerHarness, queueId: number, count: number, idLow = 0): void {
  broker.sent(broker.session(), 'T', queueId, makeBatch({ count, idLow }));
}

describe('pop', () => {
  // Messages that become visible again are delivered first. A damaged one among them must not block all others.
  test('messages that cannot be read keep nobody from the others', async () => {
    const broker = start(2);
    fill(broker, 0, 4);
    const at = (broker.replica.positions.at(-1) as number) + 100;
    const session = broker.session();
    expect((await pop(broker, session)).count).toBe(4);
    const stored = broker.replica.log.slice(at, at + 100);
    broker.replica.log.fill(0, at, at + 100);
    broker.replica.hotFrom = broker.replica.endPosition();
    broker.replica.passTime(INVISIBLE_MS);
    fill(broker, 1, 12);
    const given = [await pop(broker, session), await pop(broker, session)];
    expect(given.map(({ queueId, count }) => [queueId, count])).toEqual([
      [1, 8],
      [1, 4],
    ]);
    expect(broker.damaged.length).toBe(1);
    // A parked pop checks again on its own.
    const parked = broker.request(session, Op.pop, popRequest({ waitMs: 5_000 }));
    await answered(broker, session, parked);
    broker.replica.log.set(stored, at);
    broker.clock.advance(1_000);
    expect(await answered(broker, session, parked)).toMatchObject({ queueId: 0, count: 4, attempts: 1 });
  });

  test('what one consumer popped no other one sees, from as many consumers as there are, until its time is over', async () => {
    const broker = start(1);
    fill(broker, 0, 10);
    const [a, b, c] = [broker.session(), broker.session(), broker.session()];
    const first = await pop(broker, a, { maxMessages: 4 });
    const second = await pop(broker, b, { maxMessages: 4 });
    const third = await pop(broker, c, { maxMessages: 4 });
    expect([first, second, third].map(offsetsOf)).toEqual([
      [0, 1, 2, 3],
      [4, 5, 6, 7],
      [8, 9],
    ]);
    expect(await pop(broker, a)).toMatchObject({ checkpoint: 0, count: 0 });
    expect(ack(broker, b, second, [4, 5, 6, 7])).toEqual([0, 0, 0, 0]);
    expect(ack(broker, a, first, [1])).toEqual([0]);
    broker.replica.passTime(INVISIBLE_MS);
    const again = await pop(broker, c, { maxMessages: 4 });
    expect(offsetsOf(again)).toEqual([0, 2, 3]);
    expect(again.attempts).toBe(1);
    // The messages were delivered again, so the first consumer's receipts are no longer valid.
    expect(ack(broker, a, first, [0, 2])).toEqual([ERRORS.RECEIPT_EXPIRED.number, ERRORS.RECEIPT_EXPIRED.number]);
    expect(offsetsOf(await pop(broker, a))).toEqual([8, 9]);
  });

  // The end must be looked up only once: a retry that looks it up again skips every new message. Other tests begin at
  // the first one.
  test.each([0, 30_000])(
    'a new group that begins at the end gets what comes from its first pop on (waits %i ms)',
    async (waitMs) => {
      const broker = start(2);
      fill(broker, 0, 5);
      const [session, other] = [broker.session(), broker.session()];
      const request = { from: 'last', waitMs } as const;
      const parked = [session, other].map((each) => [each, broker.request(each, Op.pop, popRequest(request))] as const);
      for (const [each, id] of parked)
        expect(await answered(broker, each, id)).toEqual(
          waitMs === 0 ? expect.objectContaining({ count: 0 }) : undefined,
        );
      fill(broker, 0, 1, 5);
      fill(broker, 1, 1, 6);
      const popped: PopResponse[] = [];
      for (const [each, id] of parked)
        popped.push(
          waitMs === 0 ? await pop(broker, each, request) : ((await answered(broker, each, id)) as PopResponse),
        );
      expect(
        popped
          .map(({ queueId, baseOffset, count }) => [queueId, baseOffset, count])
          .sort(([a], [b]) => (a as number) - (b as number)),
      ).toEqual([
        [0, 5, 1],
        [1, 0, 1],
      ]);
      // An added queue is read from its first message, although the group began at the end of the others.
      broker.ask(session, Op.topicPut, changedTopic(broker, 'T', { queues: 3 }));
      fill(broker, 2, 2, 7);
      expect(await pop(broker, session, request)).toMatchObject({ queueId: 2, baseOffset: 0, count: 2 });
    },
  );

  test('an offset that was set before the first pop changes nothing in the other queues', async () => {
    const broker = start(3);
    for (const queueId of [0, 1, 2]) fill(broker, queueId, 5);
    const session = broker.session();
    broker.ask(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 3 });
    expect(await pop(broker, session, { from: 'last' })).toMatchObject({ queueId: 0, baseOffset: 3, count: 2 });
    expect(await pop(broker, session, { from: 'last' })).toMatchObject({ count: 0 });
  });

  test('a pop that waits is woken by a message, and by one that becomes visible again', async () => {
    const broker = start(2);
    const session = broker.session();
    const waiting = broker.request(session, Op.pop, popRequest({ waitMs: 30_000 }));
    await answered(broker, session, waiting);
    fill(broker, 1, 1);
    const popped = (await answered(broker, session, waiting)) as PopResponse;
    expect(popped).toMatchObject({ queueId: 1, baseOffset: 0, count: 1 });

    const next = broker.request(session, Op.pop, popRequest({ waitMs: 30_000 }));
    expect(await answered(broker, session, next)).toBeUndefined();
    broker.replica.passTime(INVISIBLE_MS);
    broker.clock.advance(INVISIBLE_MS);
    expect(await answered(broker, session, next)).toMatchObject({ queueId: 1, baseOffset: 0, count: 1, attempts: 1 });

    const last = broker.request(session, Op.pop, popRequest({ waitMs: 1_000 }));
    expect(await answered(broker, session, last)).toBeUndefined();
    broker.clock.advance(1_000);
    expect(await answered(broker, session, last)).toMatchObject({ checkpoint: 0 });
  });

  test('the invisible time is changed: longer for work, none for what is given up', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    const session = broker.session();
    const popped = await pop(broker, session);
    const change = (offset: number, invisibleMs: number, checkpoint = popped.checkpoint) =>
      broker.ask(session, Op.popChange, { group: 'g', topic: 'T', queueId: 0, checkpoint, offset, invisibleMs });
    const longer = change(0, 5 * INVISIBLE_MS);
    expect(change(1, 0)).toMatchObject({ checkpoint: expect.any(Number) });
    expect(offsetsOf(await pop(broker, session))).toEqual([1]);
    broker.replica.passTime(2 * INVISIBLE_MS);
    expect(offsetsOf(await pop(broker, session))).toEqual([1]);
    // The old receipt is no longer valid; the new one is.
    expect(ack(broker, session, popped, [0])).toEqual([ERRORS.RECEIPT_EXPIRED.number]);
    expect(change(0, 1, popped.checkpoint)).toBe('RECEIPT_EXPIRED');
    expect(ack(broker, session, { ...popped, checkpoint: longer.checkpoint }, [0])).toEqual([0]);
  });

  describe('for a gateway', () => {
    const CONSUMER = 7;

    /** A consumer has got the messages 0 and 1, but not 2, which its filter rejects. */
    async function delivered() {
      const broker = start(1);
      fill(broker, 0, 3);
      const session = broker.session();
      const popped = await pop(broker, session, { attempt: { consumer: CONSUMER, id: 1 } });
      const place = { group: 'g', topic: 'T', queueId: 0, checkpoint: popped.checkpoint, offsets: [0, 1] };
      const renew = (more: object = {}): unknown =>
        broker.ask(session, Op.popRenew, {
          ...place,
          invisibleMs: 3 * INVISIBLE_MS,
          consumer: CONSUMER,
          isHeard: true,
          ageMs: 0,
          ...more,
        });
      const heartbeat = (isBroken: boolean): unknown =>
        broker.ask(session, Op.popHeartbeat, { group: 'g', consumer: CONSUMER, isBroken });
      return { broker, session, popped, renew, heartbeat };
    }

    test('a renewal keeps the receipts and acknowledgements of a delivery, also in a snapshot, and never shortens its time', async () => {
      const { broker, session, popped, renew } = await delivered();
      expect(ack(broker, session, popped, [0])).toEqual([0]);
      expect([renew(), renew({ invisibleMs: 10 })]).toEqual([{ isRenewed: true }, { isRenewed: true }]);
      broker.replica.passTime(2 * INVISIBLE_MS);
      expect((await pop(broker, session)).count).toBe(0);
      const copy = new BrokerStateMachine({ brokerName: 'broker-a', queues: broker.queues, ids: new MemoryIds() });
      expect(copy.restore(broker.machine.snapshot())).toBe(true);
      expect(copy.snapshot()).toEqual(broker.machine.snapshot());
      expect(ack(broker, session, popped, [0, 1])).toEqual([ERRORS.RECEIPT_EXPIRED.number, 0]);
      const entries = broker.replica.positions.length;
      expect(renew()).toBe('RECEIPT_EXPIRED');
      expect(broker.replica.positions.length).toBe(entries);
      broker.replica.passTime(2 * INVISIBLE_MS);
      expect(offsetsOf(await pop(broker, session))).toEqual([2]);
    });

    test('a consumer that its gateway has not heard needs a recent heartbeat', async () => {
      const { broker, renew, heartbeat } = await delivered();
      expect(renew({ isHeard: false })).toEqual({ isRenewed: false });
      heartbeat(false);
      expect(renew({ isHeard: false })).toEqual({ isRenewed: true });
      broker.clock.advance(POP_CONSUMER_SILENCE_MS + 1);
      expect(renew({ isHeard: false })).toEqual({ isRenewed: false });
    });

    test('a delivery just before a broken connection is renewed only if its consumer has settled a part of it', async () => {
      const { broker, session, popped, renew, heartbeat } = await delivered();
      heartbeat(true);
      broker.clock.advance(1_000);
      const [after, justBefore, longBefore] = [500, 2_000, 20_000].map((ageMs) => renew({ ageMs }));
      expect([after, justBefore, longBefore]).toEqual([{ isRenewed: true }, 'RECEIPT_EXPIRED', { isRenewed: true }]);
      ack(broker, session, popped, [0]);
      expect(renew({ ageMs: 2_000 })).toEqual({ isRenewed: true });
    });

    test('a pop that its gateway repeats under the same key does not return its own messages', async () => {
      const broker = start(1);
      fill(broker, 0, 2);
      const session = broker.session();
      const request = popRequest({ attempt: { consumer: CONSUMER, id: 1 } });
      const ask = () =>
        answered(
          broker,
          session,
          broker.request(session, Op.pop, request, undefined, { client: 1, number: 1, open: 1 }),
        );
      const first = (await ask()) as PopResponse;
      expect(await ask()).toMatchObject({ checkpoint: first.checkpoint });
      expect(ack(broker, session, first, [0, 1])).toEqual([0, 0]);
    });
  });

  test('a receipt that was changed is not confirmed, though another message of its pop is still open', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    const session = broker.session();
    const popped = await pop(broker, session);
    const { checkpoint } = popped;
    broker.ask(session, Op.popChange, { group: 'g', topic: 'T', queueId: 0, checkpoint, offset: 1, invisibleMs: 0 });
    expect(ack(broker, session, popped, [1, 0])).toEqual([ERRORS.RECEIPT_EXPIRED.number, 0]);
    expect(offsetsOf(await pop(broker, session))).toEqual([1]);
  });

  test('in order: nothing of a queue while a delivery of it is open, and what failed comes before what is behind it', async () => {
    const broker = start(1);
    fill(broker, 0, 6);
    const session = broker.session();
    const first = await pop(broker, session, { ordered: true, maxMessages: 3 });
    expect(await pop(broker, session, { ordered: true })).toMatchObject({ checkpoint: 0 });
    ack(broker, session, first, [0]);
    for (const offset of [1, 2])
      broker.ask(session, Op.popChange, {
        group: 'g',
        topic: 'T',
        queueId: 0,
        checkpoint: first.checkpoint,
        offset,
        invisibleMs: 3 - offset,
      });
    broker.replica.passTime(10);
    const again = await pop(broker, session, { ordered: true });
    expect(offsetsOf(again)).toEqual([1]);
    expect(await pop(broker, session, { ordered: true })).toMatchObject({ checkpoint: 0 });
    ack(broker, session, again, [1]);
    const then = await pop(broker, session, { ordered: true });
    expect(offsetsOf(then)).toEqual([2]);
    ack(broker, session, then, [2]);
    expect(offsetsOf(await pop(broker, session, { ordered: true }))).toEqual([3, 4, 5]);
  });

  test('in order: what was delivered beside a message that is to come later does not overtake it', async () => {
    const broker = start(1);
    fill(broker, 0, 3);
    const session = broker.session();
    const { checkpoint } = await pop(broker, session, { ordered: true });
    const later = { group: 'g', topic: 'T', queueId: 0, checkpoint, offset: 0, invisibleMs: 3 * INVISIBLE_MS };
    broker.ask(session, Op.popChange, later);
    broker.replica.passTime(2 * INVISIBLE_MS);
    expect(await pop(broker, session, { ordered: true })).toMatchObject({ checkpoint: 0 });
    // A parked pop sleeps until the first message becomes visible. It does not poll every millisecond.
    const waiting = broker.request(session, Op.pop, popRequest({ ordered: true, waitMs: 5 * INVISIBLE_MS }));
    const { armedCount } = broker.clock;
    broker.clock.advance(10);
    expect(broker.clock.armedCount).toBe(armedCount);
    broker.replica.passTime(INVISIBLE_MS);
    broker.clock.advance(INVISIBLE_MS);
    const first = (await answered(broker, session, waiting)) as PopResponse;
    expect(offsetsOf(first)).toEqual([0]);
    ack(broker, session, first, [0]);
    expect(offsetsOf(await pop(broker, session, { ordered: true }))).toEqual([1, 2]);
  });

  test('in order: acknowledged while it was on its way to be delivered again, it holds up nothing', async () => {
    const broker = start(1);
    for (let offset = 0; offset < 3; offset++) fill(broker, 0, 1, offset);
    const session = broker.session();
    const first = await pop(broker, session, { ordered: true });
    broker.replica.passTime(INVISIBLE_MS);
    const receipts = [{ queueId: 0, checkpoint: first.checkpoint, offset: 0 }];
    broker.request(session, Op.popAck, { group: 'g', topic: 'T', receipts });
    for (const offset of [1, 2]) {
      const next = await pop(broker, session, { ordered: true, maxBytes: 1 });
      expect(offsetsOf(next)).toEqual([offset]);
      ack(broker, session, next, [offset]);
    }
    fill(broker, 0, 1);
    expect(offsetsOf(await pop(broker, session, { ordered: true }))).toEqual([3]);
    broker.replica.passTime(INVISIBLE_MS);
    ack(broker, session, await pop(broker, session, { ordered: true }), [3]);
    expect(await pop(broker, session, { ordered: true })).toMatchObject({ checkpoint: 0 });
    expect(broker.machine.pop.checkpointCount).toBe(0);
    expect(
      broker.machine.groups.named('g')?.offsets.get((broker.machine.topics.named('T')?.id as number) * 65_536),
    ).toBe(4);
  });

  test('a group that was consumed by members meanwhile is popped from where they came to', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    const session = broker.session();
    ack(broker, session, await pop(broker, session), [0, 1]);
    fill(broker, 0, 5);
    const { queues } = broker.join(session, 'g', 'm@1');
    const epoch = queues[0]?.epoch as number;
    broker.request(session, Op.offsetCommit, {
      group: 'g',
      member: 'm@1',
      epoch,
      offsets: [{ topic: 'T', queueId: 0, offset: 6 }],
    });
    broker.clock.advance(100);
    broker.replica.settle();
    broker.ask(session, Op.groupLeave, { group: 'g', member: 'm@1' });
    const popped = await pop(broker, session);
    expect(offsetsOf(popped)).toEqual([6]);
    ack(broker, session, popped, [6]);
    expect(
      broker.machine.groups.named('g')?.offsets.get((broker.machine.topics.named('T')?.id as number) * 65_536),
    ).toBe(7);
  });

  test('an operator who moves a group back in that moment is not overruled', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    const session = broker.session();
    ack(broker, session, await pop(broker, session), [0, 1]);
    fill(broker, 0, 5);
    const { queues } = broker.join(session, 'g', 'm@1');
    const epoch = queues[0]?.epoch as number;
    broker.request(session, Op.offsetCommit, {
      group: 'g',
      member: 'm@1',
      epoch,
      offsets: [{ topic: 'T', queueId: 0, offset: 6 }],
    });
    broker.clock.advance(100);
    broker.replica.settle();
    broker.ask(session, Op.groupLeave, { group: 'g', member: 'm@1' });
    // The reset is proposed but not applied when the pop reads the group's offset.
    broker.request(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 0 });
    expect(offsetsOf(await pop(broker, session))[0]).toBe(0);
  });

  test('a parked pop that asks for one queue does not speak for those that ask for another', async () => {
    const broker = start(2);
    const [first, second] = [broker.session(), broker.session()];
    const parked = [first, second].map((session, queueId) =>
      broker.request(session, Op.pop, popRequest({ queueId, waitMs: 30_000 })),
    );
    fill(broker, 1, 1);
    expect(await answered(broker, second, parked[1] as number)).toMatchObject({ queueId: 1, count: 1 });
    expect(first.answers.size).toBe(0);
    // The message was not acknowledged, so it becomes visible again for a pop of its queue.
    const again = broker.request(second, Op.pop, popRequest({ queueId: 1, waitMs: 30_000 }));
    broker.replica.passTime(INVISIBLE_MS);
    broker.clock.advance(INVISIBLE_MS);
    expect(await answered(broker, second, again)).toMatchObject({ queueId: 1, count: 1, attempts: 1 });
  });

  test('a message that is visible again is looked for by one parked pop of a group, not by all of them until it is given', async () => {
    const broker = start(1);
    fill(broker, 0, 1);
    await pop(broker, broker.session());
    const sessions = Array.from({ length: 1_000 }, () => broker.session());
    const parked = sessions.map((session) => broker.request(session, Op.pop, popRequest({ waitMs: 30_000 })));
    const { pop: table } = broker.machine;
    const { queue } = table;
    let looks = 0;
    table.queue = (...place) => {
      looks++;
      return queue.apply(table, place);
    };
    broker.replica.passTime(INVISIBLE_MS);
    broker.clock.advance(INVISIBLE_MS);
    // The entry that delivers the message is not committed for a while.
    for (let ms = 0; ms < 20; ms++) {
      await Promise.resolve();
      broker.clock.advance(1);
    }
    expect(looks).toBeLessThan(100);
    for (let turn = 0; turn < TURNS; turn++) {
      broker.replica.settle();
      await Promise.resolve();
    }
    expect(sessions.filter((session, i) => session.answers.has(parked[i] as number)).length).toBe(1);
    // The message is not acknowledged, so the next parked pop gets it after the same time.
    broker.replica.passTime(INVISIBLE_MS);
    broker.clock.advance(INVISIBLE_MS + 10);
    for (let turn = 0; turn < TURNS; turn++) {
      broker.replica.settle();
      await Promise.resolve();
    }
    expect(sessions.filter((session, i) => session.answers.has(parked[i] as number)).length).toBe(2);
  });

  test('one message that wakes many parked pops of a leader that takes no entry: each is looked at once', () => {
    const broker = start(1);
    const sessions = Array.from({ length: 5_000 }, () => broker.session());
    const parked = sessions.map((session) => broker.request(session, Op.pop, popRequest({ waitMs: 30_000 })));
    broker.send(broker.session(), 'T', 0, makeBatch({ count: 1 }));
    // As in a planned leadership transfer: entries already proposed are applied, new ones are rejected.
    broker.replica.refusal = 'tooManyUncommitted';
    const { propose } = broker.replica;
    let proposed = 0;
    broker.replica.propose = (...entry) => {
      proposed++;
      return propose.apply(broker.replica, entry);
    };
    broker.replica.commit();
    broker.clock.runDeferred();
    // One more has tried to take the message in its send's write group.
    expect(proposed).toBe(sessions.length + 1);
    expect(sessions.every((session, i) => session.answers.get(parked[i] as number) === 'BUSY')).toBe(true);
  });

  for (const ordered of [false, true]) {
    test(`an offset that is reset while a pop is on its way is popped from at once${ordered ? ', in order, too' : ''}`, async () => {
      const broker = start(1);
      fill(broker, 0, 2);
      const session = broker.session();
      const popped = broker.request(session, Op.pop, popRequest({ ordered }));
      // Both entries are applied in one run: the leader is notified of the first one after the second is applied.
      expect(broker.ask(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 0 })).toEqual({
        previous: 0,
      });
      expect(offsetsOf(session.answers.get(popped) as PopResponse)).toEqual([0, 1]);
      // The reset has ended the first delivery, so the pop has made another, whose receipt is valid.
      const { checkpoint } = session.answers.get(popped) as PopResponse;
      expect([...(broker.machine.pop.queue('g', 1, 0)?.checkpoints.keys() ?? [])]).toEqual([checkpoint]);
    });
  }

  // Parked pops must be notified of the reset, not notice it only when their wait ends.
  test('parked pops get what an offset that is reset brings, at once', async () => {
    const broker = start(2);
    fill(broker, 1, 2);
    const [popping, fresh, other] = [broker.session(), broker.session(), broker.session()];
    ack(broker, popping, await pop(broker, popping), [0, 1]);
    const request = popRequest({ waitMs: 30_000, queueId: 1 });
    const parked = broker.request(popping, Op.pop, request);
    // These groups have not popped yet: they start at the end and wait for new messages.
    const last = broker.request(fresh, Op.pop, { ...request, group: 'h', from: 'last' });
    const unmoved = broker.request(other, Op.pop, { ...request, group: 'i', from: 'last' });
    broker.replica.settle();
    for (const group of ['g', 'h'])
      broker.ask(other, Op.groupResetOffset, { group, topic: 'T', queueId: 1, offset: 1 });
    expect(offsetsOf((await answered(broker, popping, parked)) as PopResponse)).toEqual([1]);
    expect(offsetsOf((await answered(broker, fresh, last)) as PopResponse)).toEqual([1]);
    expect(other.answers.has(unmoved)).toBe(false);
  });

  test('parked pops hear that their topic was deleted, all of them, though it is made again at once', () => {
    const broker = start(1);
    const sessions = [broker.session(), broker.session(), broker.session()];
    const parked = sessions.map((session) =>
      broker.request(session, Op.pop, popRequest({ waitMs: 30_000, from: 'last' })),
    );
    broker.replica.settle();
    const operator = broker.session();
    broker.request(operator, Op.topicPut, deletedTopic(broker, 'T'));
    broker.request(operator, Op.topicPut, newTopic(broker, 'T'));
    broker.replica.settle();
    expect(sessions.map((session, i) => session.answers.get(parked[i] as number))).toEqual(
      parked.map(() => 'TOPIC_NOT_FOUND'),
    );
  });

  test('a message that had all its attempts goes to the dead letters, with its origin; what was acknowledged of the same pop does not', async () => {
    const broker = start(1);
    fill(broker, 0, 3, 40);
    const session = broker.session();
    const first = await pop(broker, session, { maxAttempts: 2 });
    ack(broker, session, first, [1]);
    broker.replica.passTime(INVISIBLE_MS);
    expect(offsetsOf(await pop(broker, session, { maxAttempts: 2 }))).toEqual([0, 2]);
    broker.replica.passTime(INVISIBLE_MS);
    expect(await pop(broker, session, { maxAttempts: 2 })).toMatchObject({ checkpoint: 0 });
    const dead = broker.pull(session, { topic: '%DLQ%g' });
    expect(session.answers.get(dead)).toMatchObject({
      nextOffset: 2,
      batches: [
        { baseOffset: 0, reference: { attempts: 2, originTopic: 'T', originQueueId: 0, originOffset: 0 } },
        { baseOffset: 1, reference: { attempts: 2, originTopic: 'T', originQueueId: 0, originOffset: 2 } },
      ],
    });
    expect(pulledIds(session, dead)).toEqual([40, 42]);
    expect(
      broker.machine.groups.named('g')?.offsets.get((broker.machine.topics.named('T')?.id as number) * 65_536),
    ).toBe(3);
  });

  // Otherwise messages that no handler has seen become dead letters, for example during rolling restarts.
  test('a message that is returned before its handler began has had no attempt', async () => {
    const broker = start(1);
    fill(broker, 0, 3);
    const session = broker.session();
    const giveBack = (offset: number, { checkpoint }: PopResponse) =>
      broker.ask(session, Op.popChange, {
        group: 'g',
        topic: 'T',
        queueId: 0,
        checkpoint,
        offset,
        invisibleMs: 0,
        begun: false,
      });
    let popped = await pop(broker, session, { maxAttempts: 2 });
    ack(broker, session, popped, [0, 2]);
    let given = 0;
    for (; given < 9 && popped.checkpoint !== 0; given++) {
      expect(offsetsOf(popped)).toContain(1);
      expect(popped.attempts).toBe(0);
      expect(giveBack(1, popped)).toMatchObject({ checkpoint: expect.any(Number) });
      expect(giveBack(1, popped)).toBe('RECEIPT_EXPIRED');
      popped = await pop(broker, session, { maxAttempts: 2 });
    }
    expect(given).toBe(9);
    // A message that is not given back loses an attempt as usual.
    for (; popped.checkpoint !== 0; given++) {
      broker.replica.passTime(INVISIBLE_MS);
      popped = await pop(broker, session, { maxAttempts: 2 });
    }
    expect(given).toBe(11);
    expect(session.answers.get(broker.pull(session, { topic: '%DLQ%g' }))).toMatchObject({
      batches: [{ reference: { originOffset: 1, attempts: 2 } }],
    });
  });

  test('many messages of a delivery are returned at once, without those that are acknowledged or being handled', async () => {
    const broker = start(1);
    fill(broker, 0, 8);
    const [session, other] = [broker.session(), broker.session()];
    const popped = await pop(broker, session);
    const { checkpoint } = popped;
    ack(broker, session, popped, [0, 5]);
    const request = { group: 'g', topic: 'T', queueId: 0, checkpoint, invisibleMs: 0, begun: false };
    expect(broker.ask(session, Op.popChange, { ...request, offset: 3, count: 6 })).toBe('RECEIPT_EXPIRED');
    expect(broker.ask(session, Op.popChange, { ...request, offset: 3, count: 5 })).toEqual({ checkpoint: 0, count: 5 });
    const again = await pop(broker, other);
    expect([offsetsOf(again), again.attempts]).toEqual([[3, 4, 6, 7], 0]);
    expect(ack(broker, session, popped, [1, 2, 3])).toEqual([0, 0, ERRORS.RECEIPT_EXPIRED.number]);
  });

  test('a message that its consumer gives up is a dead letter at once, and no other consumer gets it', async () => {
    const broker = start(1);
    fill(broker, 0, 3);
    const [session, other] = [broker.session(), broker.session()];
    const popped = await pop(broker, session);
    const parked = broker.request(other, Op.pop, popRequest({ waitMs: 60_000 }));
    const receipt = { group: 'g', topic: 'T', queueId: 0, checkpoint: popped.checkpoint, offset: 1, attempts: 5 };
    expect(await answered(broker, session, broker.request(session, Op.popDeadLetter, receipt))).toEqual({});
    expect(await answered(broker, session, broker.request(session, Op.popDeadLetter, receipt))).toBe('RECEIPT_EXPIRED');
    expect(session.answers.get(broker.pull(session, { topic: '%DLQ%g' }))).toMatchObject({
      batches: [{ reference: { originOffset: 1, attempts: 5 } }],
    });
    // The others are still with their consumer.
    broker.clock.advance(INVISIBLE_MS / 2);
    expect(await answered(broker, other, parked)).toBeUndefined();
    expect(ack(broker, session, popped, [0, 1, 2])).toEqual([0, ERRORS.RECEIPT_EXPIRED.number, 0]);
    expect(broker.machine.pop.isPopping('g')).toBe(false);
  });

  test('a dead letter keeps the reason that its consumer gives', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    const session = broker.session();
    const place = { group: 'g', topic: 'T', queueId: 0, checkpoint: (await pop(broker, session)).checkpoint };
    await answered(broker, session, broker.request(session, Op.popDeadLetter, { ...place, offset: 0 }));
    await answered(
      broker,
      session,
      broker.request(session, Op.popDeadLetter, { ...place, offset: 1, reason: 'Error: down', member: 'm' }),
    );
    const marks = await answered(
      broker,
      session,
      broker.request(session, Op.deadLetterMarks, { group: 'g', from: 0, to: 2 }),
    );
    expect(marks).toEqual({ marks: [], reasons: [{ offset: 1, member: 'm', reason: 'Error: down' }] });
  });

  test('with order, the next message follows when the first one is given up', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    const [session, other] = [broker.session(), broker.session()];
    const { checkpoint } = await pop(broker, session, { ordered: true, maxMessages: 1 });
    const parked = broker.request(other, Op.pop, popRequest({ ordered: true, waitMs: 5_000 }));
    expect(await answered(broker, other, parked)).toBeUndefined();
    broker.request(session, Op.popDeadLetter, { group: 'g', topic: 'T', queueId: 0, checkpoint, offset: 0 });
    await answered(broker, other, parked);
    broker.clock.advance(1);
    expect(offsetsOf((await answered(broker, other, parked)) as PopResponse)).toEqual([1]);
  });

  test('what was popped for a connection that has closed meanwhile is there for others at once, and has had no attempt', async () => {
    const broker = start(1);
    fill(broker, 0, 3);
    const [gone, other] = [broker.session(), broker.session()];
    const close = (): void => {
      gone.closed = true;
      broker.broker.closed(gone);
    };
    broker.request(gone, Op.pop, popRequest({}));
    const parked = broker.request(other, Op.pop, popRequest({ waitMs: 30_000 }));
    close();
    broker.replica.settle();
    broker.clock.advance(1);
    const popped = (await answered(broker, other, parked)) as PopResponse;
    expect([offsetsOf(popped), popped.attempts]).toEqual([[0, 1, 2], 0]);
  });

  test('pops that their consumer ends are answered with nothing, parked or not, and take nothing from the others', async () => {
    const broker = start(1);
    const [leaving, other] = [broker.session(), broker.session()];
    const request = popRequest({ waitMs: 30_000 });
    const parked = [
      broker.request(leaving, Op.pop, request),
      broker.request(other, Op.pop, { ...request, group: 'h' }),
    ];
    const elsewhere = broker.request(leaving, Op.pop, { ...request, group: 'h' });
    expect(broker.ask(leaving, Op.popEnd, { group: 'g', topic: 'T' })).toEqual({});
    expect(leaving.answers.get(parked[0] as number)).toMatchObject({ checkpoint: 0 });
    expect([other.answers.has(parked[1] as number), leaving.answers.has(elsewhere)]).toEqual([false, false]);
    fill(broker, 0, 2);
    // The pop's entry is proposed but not committed.
    const served = broker.request(leaving, Op.pop, request);
    broker.request(leaving, Op.popEnd, { group: 'g', topic: 'T' });
    expect(await answered(broker, leaving, served)).toMatchObject({ checkpoint: 0 });
    const popped = await pop(broker, other);
    expect([offsetsOf(popped), popped.attempts]).toEqual([[0, 1], 0]);
  });

  // A pop of one message must not get everything that an earlier pop left: each delivery would cost all of it an
  // attempt.
  test.each([1, 6])(
    'what comes again comes in the numbers that are asked for, not in those of the pop before (batches of %i)',
    async (count) => {
      const broker = start(1);
      for (let sent = 0; sent < 6; sent += count) fill(broker, 0, count, sent);
      const session = broker.session();
      ack(broker, session, await pop(broker, session), [1]);
      broker.replica.passTime(INVISIBLE_MS);
      const again = [
        await pop(broker, session, { maxMessages: 2 }),
        await pop(broker, session, { maxMessages: 1 }),
        await pop(broker, session),
      ];
      expect(again.map(offsetsOf)).toEqual([[0, 2], [3], [4, 5]]);
      expect(again.map(({ attempts }) => attempts)).toEqual([1, 1, 1]);
    },
  );

  // The response must leave out messages whose acknowledgement is applied before the pop's own entry.
  test('what is acknowledged while it is on its way to be delivered again is not delivered', async () => {
    const broker = start(1);
    fill(broker, 0, 3);
    const session = broker.session();
    const popped = await pop(broker, session);
    broker.replica.passTime(INVISIBLE_MS);
    const receipts = [1, 2].map((offset) => ({ queueId: 0, checkpoint: popped.checkpoint, offset }));
    const acked = broker.request(session, Op.popAck, { group: 'g', topic: 'T', receipts });
    const asked = broker.request(session, Op.pop, popRequest({}));
    // Both are in the log before either is applied.
    for (let turn = 0; turn < TURNS; turn++) await Promise.resolve();
    const again = (await answered(broker, session, asked)) as PopResponse;
    expect(session.answers.get(acked)).toEqual({ errors: [0, 0] });
    expect(offsetsOf(again)).toEqual([0]);
  });

  // Otherwise a broker that stops waits drainTimeoutMs for each idle consumer.
  test('a broker that stops holds no pops', async () => {
    const broker = start(1);
    const [session, later] = [broker.session(), broker.session()];
    const parked = broker.request(session, Op.pop, popRequest({ waitMs: 30_000 }));
    // The entry that sets the group's start offset is not committed yet.
    const begins = broker.request(later, Op.pop, popRequest({ waitMs: 30_000, group: 'h', from: 'last' }));
    broker.broker.drain();
    expect(await answered(broker, session, parked)).toMatchObject({ checkpoint: 0 });
    expect(await answered(broker, later, begins)).toMatchObject({ checkpoint: 0 });
  });

  // Messages that the filter skips must not count towards maxMessages: a pop of one message would skip only one.
  test('what no tag of the filter matches costs one pop, not one for each message', async () => {
    const broker = start(1);
    for (let sent = 0; sent < 100; sent++)
      broker.sent(broker.session(), 'T', 0, makeBatch({ tags: [sent === 90 ? 'rare' : 'x'] }));
    const session = broker.session();
    const wanted = { maxMessages: 1, tagHashes: [tagHash('rare')] };
    const popped = await pop(broker, session, wanted);
    expect(popped).toMatchObject({ baseOffset: 0, count: 91, batches: [{ baseOffset: 90 }] });
    expect(await pop(broker, session, wanted)).toMatchObject({ baseOffset: 91, count: 9, batches: [] });
  });

  test('an expression over properties holds for pops, too', async () => {
    const broker = start(1);
    for (const amount of ['1', '500', '2'])
      broker.sent(broker.session(), 'T', 0, makeBatch({ properties: [[['amount', amount]]] }));
    const session = broker.session();
    expect(await pop(broker, session, { filter: 'amount > 100' })).toMatchObject({ batches: [{ baseOffset: 1 }] });
    expect(await pop(broker, session, { filter: 'amount >' })).toBe('BAD_FILTER');
  });

  test('a revival gives what can be read at once; what the files hold beside it waits for a later revival, and is not taken for done', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    fill(broker, 0, 3, 100);
    const second = broker.replica.positions.at(-1) as number;
    const session = broker.session();
    expect(offsetsOf(await pop(broker, session))).toEqual([0, 1, 2, 3, 4]);
    broker.replica.passTime(INVISIBLE_MS);
    // The first batch has left the hot tail.
    broker.replica.hotFrom = second;
    expect(offsetsOf(await pop(broker, session))).toEqual([0, 1]);
    expect(offsetsOf(await pop(broker, session))).toEqual([2, 3, 4]);
    expect(await pop(broker, session)).toMatchObject({ checkpoint: 0 });
  });

  test('a group is consumed by pops or by members, not by both', async () => {
    const broker = start(1);
    fill(broker, 0, 1);
    const session = broker.session();
    const popped = await pop(broker, session);
    expect(broker.join(session, 'g', 'm@1')).toBe('GROUP_MODE_CONFLICT');
    ack(broker, session, popped, [0]);
    expect(broker.join(session, 'g', 'm@1')).toMatchObject({ queues: [{ queueId: 0, committedOffset: 1 }] });
    expect(await pop(broker, session)).toBe('GROUP_MODE_CONFLICT');
  });

  // Otherwise a crashed pop consumer keeps members out of its group forever.
  test('what was popped and never acknowledged keeps members out of the group until its time is over, not for ever', async () => {
    const broker = start(2);
    fill(broker, 0, 3);
    fill(broker, 1, 2);
    const session = broker.session();
    const first = await pop(broker, session, { queueId: 0 });
    ack(broker, session, first, [0]);
    broker.replica.passTime(INVISIBLE_MS / 2);
    await pop(broker, session, { queueId: 1 });
    broker.replica.passTime(INVISIBLE_MS / 2);
    expect(broker.join(session, 'g', 'm@1')).toBe('GROUP_MODE_CONFLICT');
    expect(broker.machine.pop.checkpointCount).toBe(2);
    broker.replica.passTime(INVISIBLE_MS / 2);
    // A join that is refused changes nothing.
    expect(broker.join(session, 'g', 'm@1', ['nope'])).toBe('GROUP_MODE_CONFLICT');
    expect(broker.machine.pop.checkpointCount).toBe(2);
    const queues = [1, 0].map((committedOffset, queueId) => ({ queueId, committedOffset }));
    expect(broker.join(session, 'g', 'm@1')).toMatchObject({ queues });
    expect(ack(broker, session, first, [1])).toEqual([ERRORS.RECEIPT_EXPIRED.number]);
  });

  test('what is being delivered again as a member wants to join stays with the pop', async () => {
    const broker = start(1);
    fill(broker, 0, 2);
    const session = broker.session();
    await pop(broker, session);
    broker.replica.passTime(INVISIBLE_MS);
    const again = broker.request(session, Op.pop, popRequest({}));
    expect(broker.join(session, 'g', 'm@1')).toBe('GROUP_MODE_CONFLICT');
    const popped = (await answered(broker, session, again)) as PopResponse;
    expect(ack(broker, session, popped, [0, 1])).toEqual([0, 0]);
  });

  test('an offset that an operator moves as members take a group over from pops stays where he wanted it', async () => {
    const broker = start(1);
    fill(broker, 0, 3);
    const session = broker.session();
    await pop(broker, session);
    broker.replica.passTime(INVISIBLE_MS);
    broker.request(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 2 });
    expect(broker.join(session, 'g', 'm@1')).toMatchObject({ queues: [{ committedOffset: 2 }] });
  });

  test('bad pops are refused by code', async () => {
    const broker = start(1);
    const session = broker.session();
    for (const [wanted, code] of [
      [{ topic: 'none' }, 'TOPIC_NOT_FOUND'],
      [{ queueId: 7 }, 'QUEUE_NOT_FOUND'],
      [{ maxMessages: 0 }, 'BAD_REQUEST'],
      [{ maxMessages: 1_025 }, 'BAD_REQUEST'],
      [{ invisibleMs: 1 }, 'BAD_REQUEST'],
      [{ group: '' }, 'BAD_NAME'],
    ] as const)
      expect(await pop(broker, session, wanted)).toBe(code);
    broker.replica.follow(9);
    expect(await pop(broker, session)).toBe('NOT_LEADER');
  });

  test('whatever is popped, acknowledged, given up, forgotten, restored and failed over: no message is invisible for two consumers at once, and none is lost', async () => {
    const step = fc.oneof(
      fc.record({ kind: fc.constant('send' as const), queueId: fc.nat(1), count: fc.integer({ min: 1, max: 40 }) }),
      fc.record({
        kind: fc.constant('pop' as const),
        maxMessages: fc.integer({ min: 1, max: 40 }),
        ordered: fc.boolean(),
      }),
      fc.record({ kind: fc.constant('ack' as const), which: fc.nat(), bits: fc.nat() }),
      fc.record({
        kind: fc.constant('change' as const),
        which: fc.nat(),
        place: fc.nat(),
        invisibleMs: fc.constantFrom(0, 500, 20_000),
        begun: fc.boolean(),
      }),
      fc.record({ kind: fc.constant('time' as const), ms: fc.constantFrom(1, 999, 5_000, 11_000) }),
      fc.record({ kind: fc.constant('lead' as const) }),
      fc.record({ kind: fc.constant('restore' as const) }),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), async (steps) => {
        const broker = start(2);
        const session = broker.session();
        const sent = [0, 0];
        const done = new Set<string>();
        /** Message → time until which only its holder may have it. */
        const invisibleUntil = new Map<string, number>();
        const live: { popped: PopResponse; untilMs: number }[] = [];
        const now = (): number => broker.replica.logTimeMs();
        const took = (popped: PopResponse): void => {
          for (const offset of offsetsOf(popped)) {
            const message = `${popped.queueId}/${offset}`;
            expect(done.has(message)).toBe(false);
            expect(invisibleUntil.get(message) ?? 0).toBeLessThanOrEqual(now());
            invisibleUntil.set(message, now() + INVISIBLE_MS);
          }
          live.push({ popped, untilMs: now() + INVISIBLE_MS });
        };
        for (const one of steps) {
          if (one.kind === 'send') {
            fill(broker, one.queueId, one.count);
            sent[one.queueId] = (sent[one.queueId] as number) + one.count;
          } else if (one.kind === 'pop') {
            const popped = await pop(broker, session, one);
            if (popped.checkpoint !== 0) took(popped);
          } else if (one.kind === 'time') broker.replica.passTime(one.ms);
          else if (one.kind === 'lead') broker.replica.leadReady();
          else if (one.kind === 'restore') {
            const copy = new BrokerStateMachine({
              brokerName: 'broker-a',
              queues: broker.queues,
              ids: new MemoryIds(),
            });
            expect(copy.restore(broker.machine.snapshot())).toBe(true);
            expect(copy.snapshot()).toEqual(broker.machine.snapshot());
          } else if (live.length > 0) {
            const { popped } = live[one.which % live.length] as (typeof live)[number];
            const offsets = offsetsOf(popped);
            if (one.kind === 'ack') {
              const wanted = offsets.filter((_, i) => ((one.bits >> (i % 30)) & 1) === 1);
              ack(broker, session, popped, wanted).forEach((error, i) => {
                const message = `${popped.queueId}/${wanted[i]}`;
                if (error === 0) done.add(message);
              });
            } else {
              const offset = offsets[one.place % offsets.length] as number;
              const { queueId, checkpoint } = popped;
              const answer = broker.ask(session, Op.popChange, {
                group: 'g',
                topic: 'T',
                queueId,
                checkpoint,
                offset,
                invisibleMs: one.invisibleMs,
                begun: one.begun,
              });
              if (typeof answer === 'object') {
                invisibleUntil.set(`${queueId}/${offset}`, now() + one.invisibleMs);
                live.push({
                  popped: { ...popped, checkpoint: answer.checkpoint, baseOffset: offset, count: 1, acked: [0] },
                  untilMs: now() + one.invisibleMs,
                });
              }
            }
          }
        }
        for (let quiet = 0; quiet < 2;) {
          const popped = await pop(broker, session, { maxMessages: 1_000 });
          if (popped.checkpoint === 0) {
            quiet++;
            broker.replica.passTime(30_000);
            continue;
          }
          quiet = 0;
          took(popped);
          for (const error of ack(broker, session, popped, offsetsOf(popped))) expect(error).toBe(0);
          for (const offset of offsetsOf(popped)) done.add(`${popped.queueId}/${offset}`);
        }
        expect(done.size).toBe((sent[0] as number) + (sent[1] as number));
        expect(broker.machine.pop.checkpointCount).toBe(0);
      }),
      { numRuns: 200 },
    );
  });
});
