import * as fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { readU32 } from '../../../../../src/base/bytes.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import type { Assignment } from '../../../../../src/protocol/operations/groups.ts';
import { Op, type ResponseBody } from '../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';
import { changedTopic, deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

const QUEUES = 6;
const ids = (queues: readonly { queueId: number }[]): number[] =>
  queues.map(({ queueId }) => queueId).sort((a, b) => a - b);

function start(limits = {}) {
  const broker = BrokerHarness.ready({ T: QUEUES }, limits);
  const session = broker.session();
  for (let queueId = 0; queueId < QUEUES; queueId++) broker.sent(session, 'T', queueId, makeBatch({ count: 10 }));
  return broker;
}

/** Sends heartbeats every 3 s for `ms`. */
function beat(broker: BrokerHarness, ms: number, members: readonly [FakeSession, string][]): void {
  for (let passed = 0; passed < ms; passed += 3_000) {
    for (const [session, member] of members)
      broker.request(session, Op.groupHeartbeat, { group: 'g', member, epoch: 0 });
    broker.clock.advance(Math.min(3_000, ms - passed));
    broker.replica.settle();
  }
}

function owners(broker: BrokerHarness): string[] {
  const owned = broker.machine.groups.named('g')?.owned ?? new Map();
  return [...owned.values()].sort((a, b) => a.queueId - b.queueId).map(({ owner }) => owner);
}

function release(
  broker: BrokerHarness,
  session: FakeSession,
  member: string,
  assignment: Assignment,
  offset: number,
): unknown {
  const queues = assignment.revoking.map((queue) => {
    const epoch = assignment.queues.find(({ queueId }) => queueId === queue.queueId)?.epoch as number;
    return { ...queue, epoch, offset };
  });
  return broker.ask(session, Op.groupRelease, { group: 'g', member, queues });
}

describe('consumer groups', () => {
  test('cooperative hand-over: the new owner waits until the old one has released, and starts at its final offset', () => {
    const broker = start();
    const [a, b] = [broker.session(), broker.session()];
    const alone = broker.join(a, 'g', 'a@1');
    expect(ids(alone.queues)).toEqual([0, 1, 2, 3, 4, 5]);
    const joined = broker.join(b, 'g', 'b@1');
    expect(joined.queues).toEqual([]);
    const pushed = a.pushes.at(-1) as Assignment;
    expect(pushed.queues).toHaveLength(QUEUES);
    expect(pushed.revoking).toHaveLength(QUEUES / 2);
    expect(new Set(owners(broker))).toEqual(new Set(['a@1']));
    const [moving] = pushed.revoking;
    const queueId = moving?.queueId as number;
    expect(session(broker, b, 'b@1', queueId, joined.epoch)).toBe('NOT_OWNER');

    expect(release(broker, a, 'a@1', pushed, 7)).toEqual({});
    const now = b.pushes.at(-1) as Assignment;
    expect(ids(now.queues)).toEqual(ids(pushed.revoking));
    expect(now.queues.map(({ committedOffset }) => committedOffset)).toEqual([7, 7, 7]);
    const epoch = now.queues.find((queue) => queue.queueId === queueId)?.epoch as number;
    expect(session(broker, b, 'b@1', queueId, epoch)).toMatchObject({ nextOffset: 10 });
    expect(session(broker, a, 'a@1', queueId, alone.epoch)).toBe('NOT_OWNER');
    const commit = { group: 'g', member: 'a@1', epoch: alone.epoch, offsets: [{ topic: 'T', queueId, offset: 9 }] };
    const id = broker.request(a, Op.offsetCommit, commit);
    broker.clock.advance(100);
    broker.replica.settle();
    expect(a.answers.get(id)).toEqual({ errors: [ERRORS.NOT_OWNER.number] });
    expect(broker.machine.groups.named('g')?.offsets.get(65_536 + queueId)).toBe(7);
  });

  test('an owner keeps a queue until it releases it or its session ends, and is refused from then on', () => {
    const broker = start();
    const [a, b] = [broker.session(), broker.session()];
    broker.join(a, 'g', 'a@1');
    broker.join(b, 'g', 'b@1');
    beat(broker, 600_000, [
      [a, 'a@1'],
      [b, 'b@1'],
    ]);
    expect(new Set(owners(broker))).toEqual(new Set(['a@1']));
    beat(broker, 9_000, [[b, 'b@1']]);
    expect(new Set(owners(broker))).toEqual(new Set(['b@1']));
    const late = a.pushes.findLast((push) => (push as Assignment).revoking.length > 0) as Assignment;
    expect(release(broker, a, 'a@1', late, 5)).toBe('UNKNOWN_MEMBER');
  });

  test('a release in nobody’s name, of a queue that nobody ever had, changes nobody’s queues', () => {
    const broker = start();
    const session = broker.session();
    // An offset commit without a member, as by a reset tool, creates the group without members.
    broker.request(session, Op.offsetCommit, {
      group: 'g',
      member: '',
      epoch: 0,
      offsets: [{ topic: 'T', queueId: 0, offset: 3 }],
    });
    broker.clock.advance(100);
    broker.replica.settle();
    const queues = [{ topic: 'T', queueId: 0, epoch: 0, offset: 5 }];
    expect(broker.ask(session, Op.groupRelease, { group: 'g', member: '', queues })).toBe('UNKNOWN_MEMBER');
    // A leader of an earlier release may still propose it.
    const topicId = broker.machine.topics.named('T')?.id as number;
    const body = encodeCommand({ type: 'groupRelease', group: 'g', member: '', queues: [[topicId, 0, 5, 0]] });
    broker.replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
    broker.replica.settle();
    expect(broker.join(session, 'g', 'a@1').queues).toHaveLength(QUEUES);
  });

  test('sessions: 10 s without a heartbeat end one, a heartbeat renews it, leaving ends it at once', () => {
    const broker = start();
    const [a, b] = [broker.session(), broker.session()];
    broker.join(a, 'g', 'a@1');
    broker.join(b, 'g', 'b@1');
    release(broker, a, 'a@1', broker.join(a, 'g', 'a@1'), 0);
    beat(broker, 30_000, [
      [a, 'a@1'],
      [b, 'b@1'],
    ]);
    expect(new Set(owners(broker)).size).toBe(2);
    // The last heartbeat of b was 3 s ago.
    beat(broker, 6_999, [[a, 'a@1']]);
    expect(broker.machine.groups.named('g')?.members.size).toBe(2);
    beat(broker, 1_000, [[a, 'a@1']]);
    expect(new Set(owners(broker))).toEqual(new Set(['a@1']));
    expect(broker.ask(b, Op.groupHeartbeat, { group: 'g', member: 'b@1', epoch: 0 })).toBe('UNKNOWN_MEMBER');
    expect(broker.ask(a, Op.groupLeave, { group: 'g', member: 'a@1' })).toEqual({});
    expect(broker.machine.groups.named('g')?.members.size).toBe(0);
  });

  test('a closed connection has 3 s of grace; a member heard over another one stays', () => {
    const broker = start();
    const [a, b] = [broker.session(), broker.session()];
    broker.join(a, 'g', 'a@1');
    broker.join(b, 'g', 'b@1');
    for (const session of [a, b]) {
      session.closed = true;
      broker.broker.closed(session);
    }
    const again = broker.session();
    beat(broker, 2_999, [[again, 'a@1']]);
    expect(broker.machine.groups.named('g')?.members.size).toBe(2);
    beat(broker, 1, []);
    expect([...(broker.machine.groups.named('g')?.members.keys() ?? [])]).toEqual(['a@1']);
  });

  test('30 s / 120 s as RocketMQ clients have them', () => {
    const broker = start();
    const session = broker.session();
    broker.ask(session, Op.groupJoin, {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 120_000,
    });
    broker.clock.advance(119_999);
    broker.replica.settle();
    expect(broker.machine.groups.named('g')?.members.size).toBe(1);
    broker.clock.advance(1);
    broker.replica.settle();
    expect(broker.machine.groups.named('g')?.members.size).toBe(0);
  });

  test('an expiry that crosses a new join does not end it', () => {
    const broker = start();
    const session = broker.session();
    broker.join(session, 'g', 'a@1');
    broker.clock.advance(9_999);
    const again = { group: 'g', member: 'a@1', topics: ['T'], strategy: 'sticky' as const, sessionTimeoutMs: 10_000 };
    const id = broker.request(session, Op.groupJoin, again);
    broker.clock.advance(1);
    expect(broker.events).toContain('group member expired');
    broker.replica.settle();
    expect(session.answers.get(id)).toMatchObject({ queues: { length: QUEUES } });
    expect(broker.machine.groups.named('g')?.members.size).toBe(1);
    broker.clock.advance(9_000);
    broker.replica.settle();
    expect(broker.machine.groups.named('g')?.members.size).toBe(1);
  });

  test('a leave does not overtake the join before it when the budget is used up', () => {
    const broker = start();
    const session = broker.session();
    broker.scheduler.shouldYield(broker.turn.rows);
    broker.join(session, 'g', 'a@1');
    broker.ask(session, Op.groupLeave, { group: 'g', member: 'a@1' });
    broker.clock.runDeferred();
    broker.replica.settle();
    expect(broker.machine.groups.named('g')?.members.size).toBe(0);
  });

  test('the grace of a closed connection does not end a new join that waits for its answer', () => {
    const broker = start();
    const [lost, again] = [broker.session(), broker.session()];
    broker.join(lost, 'g', 'a@1');
    lost.closed = true;
    broker.broker.closed(lost);
    broker.clock.advance(2_999);
    const nextTurn: (() => void)[] = [];
    const busy = vi.spyOn(broker.clock, 'defer').mockImplementation((callback) => void nextTurn.push(callback));
    broker.scheduler.shouldYield(broker.turn.rows);
    expect(broker.join(again, 'g', 'a@1')).toBeUndefined();
    broker.clock.advance(500);
    broker.replica.settle();
    busy.mockRestore();
    for (const callback of nextTurn) callback();
    broker.clock.runDeferred();
    expect([...again.answers.values()]).toMatchObject([{ member: 'a@1' }]);
    expect(owners(broker)).toEqual(new Array(QUEUES).fill('a@1'));
  });

  test('a new leader grants one full session; members go on with the owners and epochs of the log', () => {
    const broker = start();
    const a = broker.session();
    const { queues, epoch } = broker.join(a, 'g', 'a@1');
    broker.clock.advance(9_000);
    broker.replica.follow(2);
    expect(broker.ask(a, Op.groupHeartbeat, { group: 'g', member: 'a@1', epoch })).toBe('NOT_LEADER');
    broker.clock.advance(60_000);
    broker.replica.lead(3);
    expect(broker.ask(a, Op.groupHeartbeat, { group: 'g', member: 'a@1', epoch })).toBe('NOT_READY');
    broker.replica.settle();
    broker.clock.advance(9_999);
    broker.replica.settle();
    expect(broker.ask(a, Op.groupHeartbeat, { group: 'g', member: 'a@1', epoch })).toEqual({ assignment: null });
    const pull = broker.pull(a, { group: 'g', member: 'a@1', queueId: 2, epoch: queues[2]?.epoch as number });
    expect(a.answers.get(pull)).toMatchObject({ nextOffset: 10 });
    broker.clock.advance(10_000);
    broker.replica.settle();
    expect(broker.machine.groups.named('g')?.members.size).toBe(0);
  });

  test('a heartbeat with an old epoch makes up for a lost push; more queues are handed out', () => {
    const broker = start();
    const a = broker.session();
    const { epoch } = broker.join(a, 'g', 'a@1');
    broker.ask(a, Op.topicPut, changedTopic(broker, 'T', { queues: 8 }));
    expect((a.pushes.at(-1) as Assignment).queues).toHaveLength(8);
    const { assignment } = broker.ask(a, Op.groupHeartbeat, {
      group: 'g',
      member: 'a@1',
      epoch,
    }) as ResponseBody<'groupHeartbeat'>;
    expect(assignment?.queues).toHaveLength(8);
    const current = assignment?.epoch as number;
    expect(broker.ask(a, Op.groupHeartbeat, { group: 'g', member: 'a@1', epoch: current })).toEqual({
      assignment: null,
    });
    broker.ask(a, Op.topicPut, deletedTopic(broker, 'T'));
    expect((a.pushes.at(-1) as Assignment).queues).toEqual([]);
  });

  test('bad joins: names, topics, a subscription unlike the others', () => {
    const broker = start();
    const [a, b] = [broker.session(), broker.session()];
    broker.ask(a, Op.topicPut, newTopic(broker, 'U'));
    expect(broker.join(a, 'no good', 'a@1')).toBe('BAD_NAME');
    expect(broker.join(a, 'g', '')).toBe('BAD_NAME');
    expect(broker.join(a, 'g', 'a@1', ['nope'])).toBe('TOPIC_NOT_FOUND');
    expect(broker.join(a, 'g', 'a@1', [])).toBe('BAD_REQUEST');
    broker.join(a, 'g', 'a@1', ['T']);
    expect(broker.join(b, 'g', 'b@1', ['U'])).toBe('GROUP_MODE_CONFLICT');
    expect(ids(broker.join(a, 'g', 'a@1', ['U']).queues)).toEqual([0]);
  });

  test('no queue ever has two valid owners, and every queue finds its target, whatever members do', async () => {
    const member = fc.nat({ max: 3 }).map((n) => `m${n}@1`);
    const action = fc.record({ kind: fc.constantFrom('join', 'leave', 'release', 'crash', 'wait', 'pull'), member });
    await fc.assert(
      fc.property(fc.array(action, { maxLength: 40 }), (actions) => {
        const broker = start();
        const sessions = new Map<string, FakeSession>();
        // (queue, epoch) → the only member that was ever notified that it owns the queue under that epoch.
        const notified = new Map<string, string>();
        const note = (assignment: Assignment): void => {
          for (const { queueId, epoch } of assignment.queues) {
            const key = `${queueId}/${epoch}`;
            expect(notified.get(key) ?? assignment.member).toBe(assignment.member);
            notified.set(key, assignment.member);
          }
        };
        const latest = new Map<string, Assignment>();
        const listen = (): void => {
          for (const session of sessions.values()) {
            for (const push of session.pushes.splice(0)) {
              note(push as Assignment);
              latest.set((push as Assignment).member, push as Assignment);
            }
          }
        };
        for (const { kind, member: name } of actions) {
          const session = sessions.get(name) ?? broker.session();
          sessions.set(name, session);
          const mine = latest.get(name);
          if (kind === 'join') {
            const assignment = broker.join(session, 'g', name);
            note(assignment);
            latest.set(name, assignment);
          } else if (kind === 'leave') broker.ask(session, Op.groupLeave, { group: 'g', member: name });
          else if (kind === 'release' && mine !== undefined) release(broker, session, name, mine, 1);
          else if (kind === 'crash') {
            session.closed = true;
            broker.broker.closed(session);
            sessions.delete(name);
          } else if (kind === 'wait')
            beat(
              broker,
              4_000,
              [...sessions].map(([other, its]) => [its, other] as [FakeSession, string]),
            );
          listen();
          // Each member pulls with the epoch that it received last: at most one of them is served.
          for (let queueId = 0; queueId < QUEUES; queueId++) {
            const served = [...notified].filter(([key, who]) => {
              const [queue, epoch] = key.split('/').map(Number);
              if (queue !== queueId) return false;
              const probe = broker.session();
              return (
                typeof probe.answers.get(
                  broker.pull(probe, { group: 'g', member: who, queueId, epoch: epoch as number }),
                ) !== 'string'
              );
            });
            expect(served.length).toBeLessThanOrEqual(1);
          }
        }
        beat(
          broker,
          24_000,
          [...sessions].map(([name, session]) => [session, name] as [FakeSession, string]),
        );
        for (const [name, session] of sessions) {
          if (broker.machine.groups.named('g')?.members.has(name) !== true) continue;
          const heartbeat = broker.ask(session, Op.groupHeartbeat, { group: 'g', member: name, epoch: 0 });
          release(broker, session, name, (heartbeat as { assignment: Assignment }).assignment, 1);
        }
        for (const { owner, target } of broker.machine.groups.named('g')?.owned.values() ?? [])
          expect(owner).toBe(target);
      }),
      { numRuns: 40 },
    );
  });
});

function session(broker: BrokerHarness, of: FakeSession, member: string, queueId: number, epoch: number): unknown {
  return of.answers.get(broker.pull(of, { group: 'g', member, queueId, epoch }));
}
