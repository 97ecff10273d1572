import { describe, expect, test } from 'vitest';
import { LOCK_MS } from '../../../../../src/broker/streams/groups/lock-service.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

const QUEUE = { topic: 'T', queueId: 0 };

class Broker extends BrokerHarness {
  readonly gateway = this.session();

  constructor() {
    super();
    this.replica.leadReady();
    this.replica.settle();
    this.ask(this.gateway, Op.topicPut, newTopic(this, 'T', { queues: 2 }));
    this.sent(this.gateway, 'T', 0, makeBatch({ count: 5 }));
  }

  enter(member: string, topics = ['T']) {
    return this.ask(this.gateway, Op.groupJoin, {
      group: 'g',
      member,
      topics,
      strategy: 'byClients',
      sessionTimeoutMs: 10_000,
      retries: true,
    });
  }
  locks(member: string): boolean {
    return this.ask(this.gateway, Op.groupLock, { group: 'g', member, queues: [QUEUE] }).errors[0] === 0;
  }
  unlock(member: string, upToIndex = this.machine.appliedIndex): void {
    this.ask(this.gateway, Op.groupUnlock, { group: 'g', member, queues: [QUEUE], upToIndex });
  }
  pulled(member: string): unknown {
    return this.gateway.answers.get(this.pull(this.gateway, { group: 'g', member }));
  }
  commit(member: string, offset: number, rewinds = false): unknown {
    const id = this.request(this.gateway, Op.offsetCommit, {
      group: 'g',
      member,
      epoch: 0,
      offsets: [{ ...QUEUE, offset }],
      rewinds,
    });
    this.pass(1);
    return (this.gateway.answers.get(id) as { errors: number[] }).errors[0];
  }
  /** @returns the response, or the code of the error */
  pop(): unknown {
    const request = {
      group: 'g',
      ...QUEUE,
      maxMessages: 1,
      maxBytes: 1_024,
      waitMs: 0,
      invisibleMs: 30_000,
      maxAttempts: 16,
    };
    return this.ask(this.session(), Op.pop, { ...request, from: 'first', tagHashes: [], ordered: false });
  }
  pass(seconds: number): void {
    for (let i = 0; i < seconds; i++) {
      this.clock.advance(1_000);
      this.replica.settle();
    }
  }
  failOver(): void {
    this.replica.follow(this.replica.role().term + 1);
    expect(this.machine.restore(this.machine.snapshot())).toBe(true);
    this.replica.leadReady();
    this.replica.settle();
  }
}

describe('a group whose members share out the queues themselves', () => {
  test('takes members with different topics, changes its epoch for each, and refuses other kinds', () => {
    const broker = new Broker();
    const { epoch } = broker.enter('b');
    expect(broker.enter('b').epoch).toBe(epoch);
    expect(broker.enter('a', ['elsewhere']).epoch).toBeGreaterThan(epoch);
    broker.failOver();
    expect(broker.ask(broker.gateway, Op.groupMembers, { group: 'g' })).toEqual({ members: ['a', 'b'] });
    expect(broker.machine.topics.named('%RETRY%g')).toBeDefined();
    expect(broker.join(broker.session(), 'g', 'native')).toBe('GROUP_MODE_CONFLICT');
  });

  test('accepts the heartbeats of a member that takes retries', () => {
    const broker = new Broker();
    const { epoch } = broker.enter('a');
    expect(broker.ask(broker.gateway, Op.groupHeartbeat, { group: 'g', member: 'a', epoch, retries: true })).toEqual({
      assignment: null,
    });
  });

  test('ends the waiting pull of a member that has left without a refusal, and refuses its next one', () => {
    const broker = new Broker();
    broker.enter('a');
    const waiting = broker.pull(broker.gateway, { group: 'g', member: 'a', offset: 5, waitMs: 5_000 });
    broker.ask(broker.gateway, Op.groupLeave, { group: 'g', member: 'a' });
    broker.sent(broker.gateway, 'T', 0, makeBatch({ idLow: 9 }));
    broker.pass(5);
    expect([broker.gateway.answers.get(waiting), broker.pulled('a')]).toMatchObject([
      { nextOffset: 5, batches: [] },
      'UNKNOWN_MEMBER',
    ]);
  });

  test('has a lag in the queues that no member reads', () => {
    const broker = new Broker();
    const lag = (): unknown =>
      broker.ask(broker.gateway, Op.groupDescribe, { group: 'g' }).queues.find(({ topic }) => topic === 'T')?.lag;
    broker.enter('a', ['elsewhere']);
    expect(lag()).toBeUndefined();
    broker.enter('b');
    expect(lag()).toBe(5);
  });

  test('fences pulls and earlier commits until a member confirms a reset', () => {
    const broker = new Broker();
    broker.enter('a');
    expect(broker.commit('a', 4)).toBe(0);
    broker.ask(broker.gateway, Op.groupResetOffset, { group: 'g', ...QUEUE, offset: 1 });
    expect(broker.commit('a', 5)).toBe(ERRORS.FENCED.number);
    expect(broker.pulled('a')).toBe('FENCED');
    expect(broker.commit('a', 1)).toBe(0);
    expect(broker.commit('a', 2)).toBe(0);
  });
});

describe('the lock of a queue', () => {
  test('keeps other members from pulling and committing, until its holder gives it up', () => {
    const broker = new Broker();
    for (const member of ['a', 'b']) broker.enter(member);
    expect(broker.locks('a')).toBe(true);
    broker.unlock('b');
    expect([broker.locks('b'), broker.pulled('b'), broker.commit('b', 1)]).toEqual([
      false,
      'NOT_OWNER',
      ERRORS.NOT_OWNER.number,
    ]);
    broker.unlock('a');
    expect(broker.locks('b')).toBe(true);
  });

  test('ends by an unlock only if that names its last renewal, also after a failover', () => {
    const broker = new Broker();
    broker.enter('a');
    const lock = (): number =>
      broker.ask(broker.gateway, Op.groupLock, { group: 'g', member: 'a', queues: [QUEUE] }).index;
    const [first, second] = [lock(), lock()];
    broker.failOver();
    broker.unlock('a', first);
    expect(broker.locks('b')).toBe(false);
    broker.unlock('a', second);
    expect(broker.locks('b')).toBe(true);
  });

  test('keeps other kinds of consumer out after its holder has left, until it expires', () => {
    const broker = new Broker();
    broker.enter('a');
    broker.locks('a');
    broker.pass(30);
    expect(broker.ask(broker.gateway, Op.groupMembers, { group: 'g' })).toEqual({ members: [] });
    expect([broker.join(broker.session(), 'g', 'native'), broker.pop()]).toEqual([
      'GROUP_MODE_CONFLICT',
      'GROUP_MODE_CONFLICT',
    ]);
    broker.pass(32);
    expect(broker.join(broker.session(), 'g', 'native').queues).toHaveLength(2);
  });

  test('is not given to a former member while pop consumers handle messages', () => {
    const broker = new Broker();
    broker.enter('a');
    broker.pass(30);
    expect(broker.pop()).toMatchObject({ count: 1 });
    expect(broker.ask(broker.gateway, Op.groupLock, { group: 'g', member: 'a', queues: [QUEUE] })).toBe('NOT_OWNER');
  });

  test.each([-1, 0, 30, 59])('outlives its stopped holder by a minute, with a failover in second %i', (failOverAt) => {
    const broker = new Broker();
    broker.enter('a');
    for (let renewal = 0; renewal < 5; renewal++) {
      broker.pass(20);
      expect([broker.locks('a'), broker.locks('b')]).toEqual([true, false]);
    }
    let seconds = 0;
    for (; !broker.locks('b') && seconds < 200; seconds++) {
      if (seconds === failOverAt) broker.failOver();
      broker.pass(1);
    }
    const expiresAt = Math.max(0, failOverAt) + LOCK_MS / 1_000;
    expect(seconds).toBeGreaterThanOrEqual(expiresAt);
    expect(seconds).toBeLessThanOrEqual(expiresAt + 2);
    expect(broker.locks('a')).toBe(false);
  });

  test('survives an expiry that the leader proposes while a renewal is not yet committed', () => {
    const broker = new Broker();
    broker.enter('a');
    broker.locks('a');
    broker.pass(59);
    broker.request(broker.gateway, Op.groupLock, { group: 'g', member: 'a', queues: [QUEUE] });
    for (let i = 0; i < 3; i++) broker.clock.advance(1_000);
    broker.replica.settle();
    expect(broker.locks('b')).toBe(false);
  });
});

describe('a commit backwards', () => {
  const stored = (broker: Broker): unknown =>
    broker.ask(broker.gateway, Op.offsetFetch, { group: 'g', queues: [QUEUE] }).offsets[0];

  test('takes effect only if it asks to, is known to retention, and survives a failover', () => {
    const broker = new Broker();
    broker.enter('a');
    expect([broker.commit('a', 4), broker.commit('a', 2), stored(broker)]).toEqual([0, 0, 4]);
    const { rewinds } = broker.machine.groups;
    expect([broker.commit('a', 2, true), broker.machine.groups.rewinds]).toEqual([0, rewinds + 1]);
    broker.failOver();
    expect(stored(broker)).toBe(2);
  });

  test('is refused while another member has the lock', () => {
    const broker = new Broker();
    for (const member of ['a', 'b']) broker.enter(member);
    broker.locks('a');
    expect([broker.commit('a', 4), broker.commit('b', 2, true), stored(broker)]).toEqual([
      0,
      ERRORS.NOT_OWNER.number,
      4,
    ]);
  });

  test('is refused in a group that pops', () => {
    const broker = new Broker();
    broker.commit('', 3);
    broker.pop();
    expect([broker.commit('', 1, true), stored(broker)]).toEqual([ERRORS.GROUP_MODE_CONFLICT.number, 3]);
  });
});

test('a gateway may pull for a broadcasting client that it does not know yet, or any more', () => {
  const broker = new Broker();
  const join = { group: 'g', member: 'm', topics: ['T'], strategy: 'broadcasting', sessionTimeoutMs: 10_000 } as const;
  broker.ask(broker.gateway, Op.groupJoin, join);
  expect(broker.pulled('')).toMatchObject({ nextOffset: 5 });
});
