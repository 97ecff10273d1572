import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { readU32 } from '../../../../../src/base/bytes.ts';
import { LimitShare } from '../../../../../src/broker/jobs/controls/state/limit-share.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import type { GroupSettings, TopicLimit } from '../../../../../src/protocol/operations/group-controls.ts';
import type { PopResponse } from '../../../../../src/protocol/operations/pops.ts';
import { Op, type ResponseBody } from '../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { tagHash } from '../../../../../src/protocol/tag-hash.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { INVISIBLE_MS, offsetsOf, PopBroker } from '../../../../tools/support/pop-broker.ts';
import { deletedTopic } from '../../../../tools/support/topic-requests.ts';

const GROUP = { group: 'g' };
const NO_LIMIT: TopicLimit = { topic: 'T', messages: 0, perMs: 1_000, concurrency: 0, part: 0, parts: 1 };
const WAITING = { waitMs: 20_000 };

class ControlledBroker extends PopBroker {
  readonly operator = this.session();
  readonly worker = this.session();

  set(settings: GroupSettings): unknown {
    return this.ask(this.operator, Op.groupSettingsSet, { ...GROUP, settings });
  }
  pause(forMs = 0): unknown {
    return this.ask(this.operator, Op.groupPause, { ...GROUP, forMs });
  }
  resume(): void {
    this.ask(this.operator, Op.groupResume, GROUP);
  }
  limit(limit: Partial<TopicLimit>): unknown {
    return this.ask(this.operator, Op.groupLimit, { ...GROUP, limit: { ...NO_LIMIT, ...limit } });
  }
  listed() {
    return this.ask(this.operator, Op.groupControls, { ...GROUP, after: '' }).groups[0];
  }
  /** @returns undefined while the pop waits */
  popped(requestId: number): Promise<PopResponse | undefined> {
    return this.answer(this.worker, requestId);
  }
  /** Another replica leads, which has only the snapshot. */
  failOver(): void {
    this.replica.follow(this.replica.role().term + 1);
    expect(this.machine.restore(this.machine.snapshot())).toBe(true);
    this.replica.leadReady();
    this.replica.settle();
  }
}

function filled(count = 10, queues = 1): ControlledBroker {
  const broker = new ControlledBroker(queues);
  broker.fill(count);
  return broker;
}

describe('a pause', () => {
  test('holds pops until the group is resumed, and other groups go on', async () => {
    const broker = filled();
    expect(broker.pause()).toEqual({ isKnown: false });
    const waiting = broker.beginPop(broker.worker, WAITING);
    broker.fill(1);
    expect(await broker.popped(waiting)).toBeUndefined();
    expect(await broker.pop(broker.worker, { group: 'other' })).toMatchObject({ count: 8 });
    broker.resume();
    const popped = await broker.popped(waiting);
    expect(popped).toMatchObject({ count: 8, attempts: 0 });
    expect(popped).not.toHaveProperty('controls');
    expect(broker.machine.controls.groups()).toEqual([]);
  });

  test('takes back a delivery that was on its way, without counting an attempt', async () => {
    const broker = filled();
    broker.request(broker.operator, Op.groupPause, { ...GROUP, forMs: 0 });
    expect(await broker.pop(broker.worker)).toMatchObject({ count: 0 });
    broker.resume();
    expect(await broker.pop(broker.worker)).toMatchObject({ baseOffset: 0, attempts: 0 });
  });

  test('holds the pulls of members, and tells them by push, at a join and by heartbeat', () => {
    const broker = filled();
    const { epoch, queues } = broker.join(broker.worker, 'g', 'm');
    broker.pause();
    const told = { group: 'g', controls: { isPaused: true, isLimited: false } };
    expect(broker.worker.pushes).toContainEqual(told);
    expect(broker.ask(broker.worker, Op.groupHeartbeat, { ...GROUP, member: 'm', epoch })).toMatchObject({
      controls: told.controls,
    });
    const again = broker.session();
    broker.join(again, 'g', 'm');
    expect(again.pushes).toContainEqual(told);
    const pull = broker.pull(again, { ...GROUP, member: 'm', epoch: queues[0]?.epoch ?? 0, waitMs: 5_000 });
    broker.fill(1);
    expect(again.answers.has(pull)).toBe(false);
    broker.resume();
    expect(again.answers.get(pull)).toMatchObject({ nextOffset: 11 });
    expect(again.pushes.at(-1)).toEqual(GROUP);
  });

  test('makes a follower send its readers back to the leader', () => {
    const broker = filled();
    const epoch = broker.join(broker.worker, 'g', 'm').queues[0]?.epoch ?? 0;
    broker.pause();
    broker.replica.follow(broker.replica.role().term + 1);
    expect(
      broker.worker.answers.get(broker.pull(broker.worker, { ...GROUP, member: 'm', epoch, suggested: true })),
    ).toBe('NOT_LEADER');
  });

  test('is pushed to the pop consumers of the group, and to no others', async () => {
    const broker = filled();
    const other = broker.session();
    await broker.pop(broker.worker);
    await broker.pop(other, { group: 'other' });
    broker.pause();
    expect(broker.worker.pushes).toMatchObject([{ controls: { isPaused: true } }]);
    expect(other.pushes).toEqual([]);
  });

  test('with a time ends by itself, also under a new leader', async () => {
    const broker = filled();
    broker.pause(15_000);
    broker.pass(1_000);
    broker.failOver();
    expect(broker.listed()?.pause).toEqual({ leftMs: 14_000, isBackOff: false });
    const waiting = broker.beginPop(broker.worker, WAITING);
    broker.pass(13_999);
    expect(await broker.popped(waiting)).toBeUndefined();
    broker.pass(1);
    expect(await broker.popped(waiting)).toMatchObject({ count: 8 });
  });

  test('is never shortened by a back-off, but by an operator', () => {
    const broker = filled();
    const backOff = (forMs: number) => broker.ask(broker.worker, Op.groupBackOff, { ...GROUP, forMs });
    backOff(5_000);
    backOff(1_000);
    expect(broker.listed()?.pause).toEqual({ leftMs: 5_000, isBackOff: true });
    broker.pause();
    backOff(9_000);
    expect(broker.listed()?.pause).toEqual({ isBackOff: false });
    broker.pause(10);
    expect(broker.listed()?.pause).toEqual({ leftMs: 10, isBackOff: false });
  });

  test('keeps an idle group from expiring', async () => {
    const broker = filled(1);
    broker.ack(broker.worker, await broker.pop(broker.worker));
    broker.ask(broker.operator, Op.backlogPolicySet, { topic: '*', policy: 'drop' });
    const hasExpired = (): boolean => broker.machine.groupCommands.hasExpired('g', 2 ** 50);
    expect(hasExpired()).toBe(true);
    broker.pause();
    expect(hasExpired()).toBe(false);
  });
});

describe('a rate', () => {
  test('allows its share of any span and one burst, and the reported wait is exact', async () => {
    const limits = fc.record({
      messages: fc.integer({ min: 1, max: 100_000 }),
      perMs: fc.integer({ min: 1, max: 100_000 }),
      parts: fc.integer({ min: 1, max: 3 }),
    });
    await fc.assert(
      fc.property(limits, fc.array(fc.nat(2_000), { minLength: 1, maxLength: 30 }), (limit, gapsMs) => {
        const share = new LimitShare({ ...NO_LIMIT, ...limit });
        const perMs = limit.messages / limit.perMs / limit.parts;
        const deliveries: [atMs: number, messages: number][] = [];
        let nowMs = 1_800_000_000_000;
        for (const gapMs of gapsMs) {
          nowMs += gapMs;
          const waitMs = share.waitMs(1, nowMs);
          if (waitMs > 0) expect(share.allowance(nowMs + waitMs - 1)).toBe(0);
          nowMs += waitMs;
          const messages = share.allowance(nowMs);
          expect(messages).toBeGreaterThan(0);
          share.charge(messages, nowMs);
          deliveries.push([nowMs, messages]);
          let sum = 0;
          const excess = deliveries.toReversed().map(([atMs, count]) => {
            sum += count;
            return sum - perMs * (nowMs - atMs);
          });
          expect(Math.max(...excess)).toBeLessThanOrEqual(Math.max(1, 100 * perMs) + 1e-6);
        }
      }),
    );
  });

  test('spaces the deliveries of concurrent pops, and wakes a waiting one in time', async () => {
    const broker = filled();
    broker.limit({ messages: 20 });
    const [first, second] = [broker.beginPop(broker.worker, WAITING), broker.beginPop(broker.worker, WAITING)];
    expect(await broker.popped(first)).toMatchObject({ count: 2, controls: { isLimited: true } });
    broker.pass(49);
    expect(await broker.popped(second)).toBeUndefined();
    expect(broker.listed()?.limits).toMatchObject([{ reached: 'rate', inProgress: 2 }]);
    broker.pass(1);
    expect(await broker.popped(second)).toMatchObject({ count: 1 });
  });

  test('grants no second burst after a failover, or when it is set again', async () => {
    const broker = filled();
    broker.limit({ messages: 1 });
    expect(await broker.pop(broker.worker)).toMatchObject({ count: 1 });
    broker.failOver();
    broker.limit({ messages: 1, concurrency: 9 });
    expect(await broker.pop(broker.worker)).toMatchObject({ count: 0 });
  });

  test('that is changed ten times allows one message', async () => {
    const broker = new ControlledBroker();
    broker.fill(20);
    let delivered = 0;
    for (let change = 0; change < 10; change++) {
      broker.limit({ messages: 1 + (change % 2) });
      delivered += (await broker.pop(broker.worker)).count;
    }
    expect(delivered).toBe(1);
  });

  test('that is lowered after a burst waits for one of its intervals', async () => {
    const broker = filled(200);
    broker.limit({ messages: 1_000 });
    expect(await broker.pop(broker.worker, { maxMessages: 200 })).toMatchObject({ count: 100 });
    broker.limit({ messages: 1 });
    expect(await broker.pop(broker.worker)).toMatchObject({ count: 0 });
    broker.pass(1_000);
    expect(await broker.pop(broker.worker)).toMatchObject({ count: 1 });
  });

  test('passes expired messages for nothing, unless the client might run them', async () => {
    const broker = new ControlledBroker();
    const expired = [[Property.expiresAtMs, '1']] as const;
    broker.sent(broker.operator, 'T', 0, makeBatch({ properties: [expired, expired, expired, [], [], []] }));
    broker.limit({ messages: 1 });
    expect(await broker.pop(broker.worker)).toMatchObject({ count: 1 });
    expect(await broker.pop(broker.worker, { skipsExpired: true })).toMatchObject({ count: 0 });
    broker.pass(1_000);
    expect(await broker.pop(broker.worker, { skipsExpired: true })).toMatchObject({
      count: 3,
      rate: { costMs: 1_000, expired: [1, 2] },
    });
    expect(await broker.pop(broker.worker, { skipsExpired: true })).toMatchObject({ count: 0 });
  });

  test('counts repeated deliveries, but not filtered messages', async () => {
    const broker = new ControlledBroker();
    broker.sent(broker.operator, 'T', 0, makeBatch({ tags: ['no', 'no', 'no', 'yes', 'no', 'yes', 'yes', 'yes'] }));
    broker.limit({ messages: 20 });
    const wanted = { tagHashes: [tagHash('yes')] };
    const popped = await broker.pop(broker.worker, wanted);
    expect(offsetsOf(popped).at(-1)).toBe(5);
    broker.change(broker.worker, popped, 3, { invisibleMs: 0 });
    expect(await broker.pop(broker.worker, wanted)).toMatchObject({ count: 0 });
    broker.pass(50);
    expect(await broker.pop(broker.worker, wanted)).toMatchObject({ baseOffset: 3, attempts: 1 });
    expect(await broker.pop(broker.worker, wanted)).toMatchObject({ count: 0 });
  });
});

describe('a concurrency', () => {
  test.each([
    ['an acknowledgement', (broker, popped) => broker.ack(broker.worker, popped, [0])],
    [
      'a failure',
      (broker, popped) => void broker.change(broker.worker, popped, 0, { state: 'failed', invisibleMs: 60_000 }),
    ],
    [
      'a return',
      (broker, popped) => void broker.change(broker.worker, popped, 0, { begun: false, invisibleMs: 60_000 }),
    ],
  ] satisfies [string, (broker: ControlledBroker, popped: PopResponse) => void][])(
    'frees a place at %s',
    async (_name, settle) => {
      const broker = filled();
      broker.limit({ concurrency: 3 });
      const [first, second] = [broker.beginPop(broker.worker, WAITING), broker.beginPop(broker.worker, WAITING)];
      const popped = (await broker.popped(first)) as PopResponse;
      expect(popped.count).toBe(3);
      broker.change(broker.worker, popped, 1, { state: 'working' });
      expect(await broker.popped(second)).toBeUndefined();
      expect(broker.listed()?.limits).toMatchObject([{ reached: 'concurrency', inProgress: 3 }]);
      settle(broker, popped);
      expect(await broker.popped(second)).toMatchObject({ baseOffset: 3, count: 1 });
    },
  );

  test('keeps the places of a dead consumer until its invisible time ends', async () => {
    const broker = filled();
    broker.limit({ concurrency: 1 });
    await broker.pop(broker.worker);
    broker.failOver();
    const waiting = broker.beginPop(broker.worker, WAITING);
    broker.pass(INVISIBLE_MS - 1);
    expect(await broker.popped(waiting)).toBeUndefined();
    broker.pass(1);
    expect(await broker.popped(waiting)).toMatchObject({ count: 1 });
  });

  test('is divided without a remainder', () => {
    expect(
      [0, 1, 2].map((part) => new LimitShare({ ...NO_LIMIT, concurrency: 8, part, parts: 3 }).concurrency),
    ).toEqual([3, 3, 2]);
  });

  test('and members that own queues exclude each other', () => {
    const broker = filled();
    broker.limit({ concurrency: 1 });
    expect(broker.join(broker.worker, 'g', 'm')).toBe('GROUP_MODE_CONFLICT');
    expect([...broker.worker.details.values()].at(-1)).toContain('has a limit');
    broker.limit({});
    broker.join(broker.worker, 'g', 'm');
    expect(broker.limit({ concurrency: 1 })).toBe('GROUP_MODE_CONFLICT');
  });
});

describe('settings', () => {
  test.each([1, 100])('replace the %i attempts that a pop asks for', async (maxAttempts) => {
    const broker = filled(1);
    broker.set({ maxAttempts: 2 });
    const counts: number[] = [];
    for (let i = 0; i < 3; i++) {
      counts.push((await broker.pop(broker.worker, { maxAttempts })).count);
      broker.pass(INVISIBLE_MS);
    }
    expect(counts).toEqual([1, 1, 0]);
    expect(broker.machine.topics.named('%DLQ%g')?.queues[0]?.nextOffset).toBe(1);
  });

  test('give a consumer that did not ask for order one message of a queue at a time', async () => {
    const broker = filled();
    broker.set({ order: 'queue' });
    const popped = await broker.pop(broker.worker);
    const waiting = broker.beginPop(broker.worker, WAITING);
    expect([popped.count, await broker.popped(waiting)]).toEqual([1, undefined]);
    broker.ack(broker.worker, popped);
    expect(await broker.popped(waiting)).toMatchObject({ baseOffset: 1, count: 1 });
  });

  test('decide about the messages that a member sends back before it has heard of them', async () => {
    const broker = filled();
    const epoch = broker.join(broker.worker, 'g', 'm').queues[0]?.epoch ?? 0;
    broker.set({ maxAttempts: 2, retryDelaysMs: [70] });
    const messages = [1, 2].map((attempts, offset) => ({ offset, attempts, delayLevel: 0, delayMs: 0 }));
    const request = { ...GROUP, member: 'm', topic: 'T', queueId: 0, epoch, maxReconsumeTimes: 16, messages };
    await broker.answer(broker.worker, broker.request(broker.worker, Op.sendBack, request));
    expect(broker.machine.topics.named('%DLQ%g')?.queues[0]?.nextOffset).toBe(1);
    // By the delay levels, the retry would wait in a level for 10 s.
    expect(broker.machine.timers.wheel.pending).toBe(1);
  });
});

test('an urgent job is still the next one after a restore from a snapshot', async () => {
  const broker = filled();
  const topicId = broker.machine.topics.named('T')?.id ?? 0;
  const body = encodeCommand({ type: 'popHasten', ...GROUP, topicId, queueId: 0, offset: 7 });
  broker.replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
  broker.replica.settle();

  broker.failOver();
  expect(await broker.pop(broker.worker)).toMatchObject({ baseOffset: 7, count: 1, attempts: 0 });
  expect(await broker.pop(broker.worker, { maxMessages: 7 })).toMatchObject({ baseOffset: 0, count: 7 });
});

describe('the table', () => {
  test('is restored from a snapshot, loses the limits of a deleted topic, and all of a deleted group', () => {
    const broker = filled();
    const settings = { maxAttempts: 3, retryDelaysMs: [0, 5], order: 'queue' } as const;
    broker.set(settings);
    broker.pause();
    broker.limit({ messages: 5, concurrency: 4, part: 1, parts: 2 });
    const before = broker.listed();
    broker.failOver();
    expect(broker.listed()).toEqual(before);
    broker.ask(broker.operator, Op.topicPut, deletedTopic(broker, 'T'));
    expect(broker.listed()).toMatchObject({ settings, limits: [] });
    expect(broker.limit({ messages: 1 })).toBe('TOPIC_NOT_FOUND');
    expect(broker.ask(broker.operator, Op.groupDelete, { ...GROUP, deadLetters: false })).toEqual({ deadLetters: 0 });
    expect(broker.listed()).toBeUndefined();
  });

  test('keeps the limits and pauses of single keys in a snapshot', () => {
    const broker = filled();
    const place = { ...GROUP, topic: 'T' };
    const ofKeys = [
      { orderingKey: 'gold', concurrency: 0, messages: 5, perMs: 2_000, isPaused: false },
      { orderingKey: 'unpaid', isPaused: true },
    ];
    broker.ask(broker.operator, Op.groupFair, { ...place, parts: 1, isFair: true, perKey: {} });
    for (const { orderingKey, isPaused, ...limit } of ofKeys.toReversed())
      broker.ask(broker.operator, Op.groupKeyLimit, { ...place, orderingKey, limit, isPaused });

    broker.failOver();
    expect(broker.listed()?.limits[0]?.perKey?.ofKeys).toEqual(ofKeys);
  });

  test('is listed in parts, and has a limit', async () => {
    const broker = filled();
    const pause = (i: number) => broker.ask(broker.operator, Op.groupPause, { group: `g${i}`, forMs: 0 });
    for (let i = 0; i < 5_000; i++) pause(i);
    expect(pause(5_000)).toBe('TOO_MANY');
    expect(pause(0)).toEqual({ isKnown: false });
    const names: string[] = [];
    for (let hasMore = true; hasMore;) {
      const asked = broker.request(broker.operator, Op.groupControls, { group: '', after: names.at(-1) ?? '' });
      broker.pass(1);
      const part = await broker.answer<ResponseBody<'groupControls'>>(broker.operator, asked);
      expect(part.groups.length).toBeLessThanOrEqual(500);
      names.push(...part.groups.map(({ group }) => group));
      hasMore = part.hasMore;
    }
    expect(new Set(names).size).toBe(5_000);
  });
});
