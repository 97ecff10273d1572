import { describe, expect, test, vi } from 'vitest';
import { readU32 } from '../../../../../src/base/bytes.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { type Command, encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import type { GroupState } from '../../../../../src/broker/streams/groups/state/groups.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';
import { MemoryIds, MemoryQueues } from '../../../../tools/support/fake-stores.ts';

const DAY_MS = 24 * 3_600_000;

function apply(broker: BrokerHarness, command: Command): void {
  const body = encodeCommand(command);
  broker.replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
  broker.replica.settle();
}

function start(): { broker: BrokerHarness; session: FakeSession } {
  const broker = BrokerHarness.ready({ T: 1 });
  const session = broker.session();
  for (let idLow = 0; idLow < 3; idLow++) broker.sent(session, 'T', 0, makeBatch({ idLow }));
  return { broker, session };
}

function commit(broker: BrokerHarness, session: FakeSession, group: string, offset: number): unknown {
  const id = broker.request(session, Op.offsetCommit, {
    group,
    member: '',
    epoch: 0,
    offsets: [{ topic: 'T', queueId: 0, offset }],
  });
  broker.clock.advance(1_000);
  broker.replica.settle();
  return session.answers.get(id);
}

function remove(broker: BrokerHarness, session: FakeSession, group: string, deadLetters = false): unknown {
  const id = broker.request(session, Op.groupDelete, { group, deadLetters });
  broker.replica.settle();
  return session.answers.get(id);
}

const topicNames = (broker: BrokerHarness): string[] => broker.machine.topics.all().map(({ name }) => name);
const groupNames = (broker: BrokerHarness): string[] => broker.machine.groups.all().map(({ name }) => name);

/** A restored replica must have the same state, or it would decide otherwise. */
function expectRestorable({ machine }: BrokerHarness): void {
  const other = new BrokerStateMachine({ brokerName: 'broker-a', queues: new MemoryQueues(), ids: new MemoryIds() });
  const saved = machine.snapshot();
  other.restore(saved);
  expect(Buffer.from(other.snapshot()).equals(saved)).toBe(true);
}

describe('a consumer group is deleted', () => {
  test('with its offsets, retries and members of a broadcasting group, and may be made again', () => {
    const { broker, session } = start();
    for (const group of ['g', '%BROADCAST%g%host', '%BROADCAST%other%host']) commit(broker, session, group, 2);
    apply(broker, { type: 'retryTopicMake', group: 'g', dead: false });
    expect(topicNames(broker)).toContain('%RETRY%g');
    expect(remove(broker, session, 'g')).toEqual({ deadLetters: 0 });
    expect(groupNames(broker)).toEqual(['%BROADCAST%other%host']);
    expect(topicNames(broker)).not.toContain('%RETRY%g');
    expect(remove(broker, session, 'g')).toBe('GROUP_NOT_FOUND');
    commit(broker, session, 'g', 1);
    expect(broker.machine.groups.named('g')?.offsets.size).toBe(1);
    expectRestorable(broker);
  });

  test('without a look at the offsets of other groups', () => {
    const { broker, session } = start();
    for (const group of ['g', 'other']) commit(broker, session, group, 2);
    for (const dead of [false, true]) apply(broker, { type: 'retryTopicMake', group: 'g', dead });
    broker.machine.groups.setOffset('g', broker.machine.topics.named('%RETRY%g')?.id as number, 0, 0);
    const looks = vi.spyOn(broker.machine.groups.named('other') as GroupState, 'offsets', 'get');
    expect(remove(broker, session, 'g')).toEqual({ deadLetters: 0 });
    expect(looks).not.toHaveBeenCalled();
  });

  test.each([
    [['a'], false],
    [['a'], true],
    [['a', 'b', 'c'], false],
    [['a', 'b', 'c'], true],
  ])('with the offsets that %j have in its dead letters (after a restore: %s)', (readers, restores) => {
    const { broker, session } = start();
    const { groups, topics } = broker.machine;
    commit(broker, session, 'g', 2);
    apply(broker, { type: 'retryTopicMake', group: 'g', dead: true });
    for (const reader of readers) groups.setOffset(reader, topics.named('%DLQ%g')?.id as number, 0, 0);
    if (restores) broker.machine.restore(broker.machine.snapshot());
    remove(broker, session, 'g', true);
    expect(groups.all().map(({ name, offsets }) => [name, offsets.size])).toEqual(readers.map((reader) => [reader, 0]));
  });

  test('not while it has members, who are named', () => {
    const { broker, session } = start();
    broker.ask(session, Op.groupJoin, {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 10_000,
    });
    expect(remove(broker, session, 'g')).toBe('GROUP_IN_USE');
    broker.ask(session, Op.groupLeave, { group: 'g', member: 'a@1' });
    expect(remove(broker, session, 'g')).toEqual({ deadLetters: 0 });
  });
});

describe('a consumer group expires', () => {
  /** Without a time that an operator has set, the groups of kept topics stay. */
  const startWithIdleTime = (): ReturnType<typeof start> => {
    const started = start();
    apply(started.broker, { type: 'setSetting', name: 'groupIdleIsSet', value: 1 });
    return started;
  };

  const names = (broker: BrokerHarness, afterMs: number): string[] => {
    broker.replica.passTime(afterMs);
    broker.clock.advance(60_000);
    broker.replica.settle();
    return groupNames(broker);
  };

  test('when it is idle for the time that is set, and has nothing to consume', () => {
    const { broker, session } = startWithIdleTime();
    commit(broker, session, 'done', 3);
    commit(broker, session, 'behind', 1);
    expect(names(broker, 29 * DAY_MS)).toEqual(['behind', 'done']);
    commit(broker, session, 'used', 3);
    expect(names(broker, 2 * DAY_MS)).toEqual(['behind', 'used']);
    expectRestorable(broker);
  });

  test('among many, after a search over several turns, and with at most one group that has a topic in each entry', () => {
    const { broker } = startWithIdleTime();
    const { clock, machine, replica } = broker;
    const name = (at: number): string => `job-${String(at).padStart(4, '0')}`;
    apply(broker, {
      type: 'offsetCommit',
      commits: Array.from({ length: 3_000 }, (_, at) => [name(at), '', [[1, 0, at < 40 ? 3 : 1, 0]]]),
    });
    for (const at of [1, 2]) apply(broker, { type: 'retryTopicMake', group: name(at), dead: at === 2 });
    replica.passTime(31 * DAY_MS);
    const checks = vi.spyOn(machine.groupCommands, 'hasExpired');
    const sizes = [machine.groups.size];
    let mostChecks = 0;
    clock.afterTurn = () => {
      replica.settle();
      mostChecks = Math.max(mostChecks, checks.mock.calls.length);
      checks.mockClear();
      if (machine.groups.size !== sizes.at(-1)) sizes.push(machine.groups.size);
    };
    clock.advance(61_000);
    expect(mostChecks).toBeLessThan(2_000);
    expect(sizes.slice(1).map((size, at) => (sizes[at] as number) - size)).toEqual([2, 1, 16, 16, 5]);
  });

  test('not with members, and not when expiry is off', () => {
    const { broker, session } = startWithIdleTime();
    broker.ask(session, Op.groupJoin, {
      group: 'joined',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 300_000,
    });
    apply(broker, { type: 'groupsExpire', groups: ['joined', 'none'] });
    expect(names(broker, 31 * DAY_MS)).toEqual(['joined']);
    apply(broker, { type: 'setSetting', name: 'groupIdleMs', value: 0 });
    commit(broker, session, 'done', 3);
    expect(names(broker, 400 * DAY_MS)).toContain('done');
  });
});

test('more groups than there is capacity for: the refusal names the bound and what to do', () => {
  const { broker, session } = start();
  const offsets = [[1, 0, 1, 0]] as const;
  const commits = Array.from({ length: StateLimits.maxGroupsSinceV7 }, (_, at) => [`job-${at}`, '', offsets] as const);
  for (let at = 0; at < commits.length; at += 10_000)
    apply(broker, { type: 'offsetCommit', commits: commits.slice(at, at + 10_000) });
  expect(commit(broker, session, 'one-more', 1)).toBe('TOO_MANY');
  expect([...session.details.values()].at(-1)).toMatch(
    /50000 consumer groups, the maximum. Delete unused ones \(ledgermq group delete NAME\)/,
  );
  remove(broker, session, 'job-7');
  expect(commit(broker, session, 'one-more', 1)).toEqual({ errors: [0] });
});
