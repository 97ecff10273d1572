import { describe, expect, test, vi } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { encodeCommand } from '../../../../src/broker/state/commands.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../tools/support/fake-session.ts';
import { deletedTopic } from '../../../tools/support/topic-requests.ts';
import { TransactionBroker } from '../../../tools/support/transaction-broker.ts';

const CROWD = 2_000;
const WAIT_MS = 10_000;
const POP = { topic: 'T', queueId: -1, maxMessages: 1, maxBytes: 1_024, invisibleMs: 60_000, waitMs: WAIT_MS } as const;

const pull = (broker: BrokerHarness, session: FakeSession, offset = 0): number =>
  broker.pull(session, { group: 'g', offset, waitMs: WAIT_MS });
const pop = (broker: BrokerHarness, session: FakeSession, group = 'g'): number =>
  broker.request(session, Op.pop, { ...POP, group, from: 'first', ordered: false, maxAttempts: 16, tagHashes: [] });

function holding(request: (broker: BrokerHarness, session: FakeSession) => number): {
  broker: BrokerHarness;
  session: FakeSession;
} {
  const broker = BrokerHarness.ready();
  broker.featureLevel.announcedLevel = () => NEWEST_FEATURE_LEVEL;
  broker.broker.featureLevelAnnounced();
  broker.replica.settle();
  const session = broker.session();
  for (let i = 0; i < CROWD; i++) request(broker, session);
  broker.clock.runDeferred();
  expect(session.answerCount).toBe(0);
  return { broker, session };
}

const send = (broker: BrokerHarness): unknown => broker.sent(broker.session(), 'T', 0, makeBatch());
const stepDown = ({ replica }: BrokerHarness): void => replica.follow(9);
const deleteTopic = (broker: BrokerHarness): unknown =>
  broker.ask(broker.session(), Op.topicPut, deletedTopic(broker, 'T'));
const stepDownUnderLoad = (broker: BrokerHarness): void => {
  stepDown(broker);
  broker.broker.onPlaced(1, 0);
  broker.broker.onApplied();
};
/** The message comes before the next turn, as on a replica that catches up. */
const replaceTopic = (broker: BrokerHarness): void => {
  const create = { type: 'topicCreate', name: 'T', queues: 1, perm: 6, messageType: 'normal', replication: 2 } as const;
  for (const command of [{ type: 'topicDelete', name: 'T' } as const, create])
    broker.replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
  broker.replica.settle();
  send(broker);
  broker.broker.onGroupChanged('g');
  broker.broker.onApplied();
};

describe('many parked requests', () => {
  test.each([
    ['pulls time out', pull, () => undefined, WAIT_MS, 'object'],
    ['a message wakes pulls', pull, send, 0, 'object'],
    ['the leader steps down with pulls', pull, stepDown, 0, 'NOT_LEADER'],
    ['the topic of pulls is deleted', pull, deleteTopic, 0, 'TOPIC_NOT_FOUND'],
    ['the leader steps down with pops', pop, stepDown, 0, 'NOT_LEADER'],
    ['the topic of pops is deleted', pop, deleteTopic, 0, 'TOPIC_NOT_FOUND'],
    ['the leader steps down with pops, and a message follows', pop, stepDownUnderLoad, 0, 'NOT_LEADER'],
    ['the topic of pulls is replaced', pull, replaceTopic, 0, 'TOPIC_NOT_FOUND'],
    ['the topic of pops is replaced', pop, replaceTopic, 0, 'TOPIC_NOT_FOUND'],
  ] as const)('are answered once each, over several turns, when %s', (_, request, event, forMs, answer) => {
    const { broker, session } = holding(request);
    const counts = [0];
    broker.clock.afterTurn = () => void counts.push(session.answerCount);
    event(broker);
    counts.push(session.answerCount);
    broker.clock.advance(forMs);
    expect(Math.max(...counts.map((count, at) => count - (counts[at - 1] ?? 0)))).toBeLessThan(CROWD / 2);
    expect([session.answerCount, session.answers.size]).toEqual([CROWD, CROWD]);
    expect(
      new Set([...session.answers.values()].map((each) => (typeof each === 'string' ? each : typeof each))),
    ).toEqual(new Set([answer]));
  });

  test.each([
    ['pulls', pull],
    ['pops', pop],
  ] as const)('%s that end between two turns are not answered again', (_, request) => {
    const { broker, session } = holding(request);
    const defer = vi.spyOn(broker.clock, 'defer').mockImplementation(() => undefined);
    stepDown(broker);
    const postponed = defer.mock.calls.map(([resume]) => resume);
    defer.mockRestore();
    broker.clock.advance(WAIT_MS);
    for (const resume of postponed) resume();
    broker.clock.runDeferred();
    expect([postponed.length > 0, session.answerCount]).toEqual([true, CROWD]);
  });

  test('a pull that arrives while others are being woken gets the next message', () => {
    const { broker, session } = holding(pull);
    send(broker);
    const late = pull(broker, session, 1);
    send(broker);
    broker.clock.runDeferred();
    expect(session.answers.get(late)).toMatchObject({ nextOffset: 2 });
    const later = pull(broker, session, 2);
    send(broker);
    expect(session.answers.get(later)).toMatchObject({ nextOffset: 3 });
  });

  test('a message reaches the pop of another group behind equal pops that find nothing', () => {
    const { broker, session } = holding(pop);
    const other = pop(broker, session, 'other');
    send(broker);
    expect([session.answerCount, session.answers.get(other)]).toMatchObject([2, { count: 1 }]);
  });
});

describe('a replica that is elected with many open transactions', () => {
  const OPEN = 5_000;

  function elected(): TransactionBroker {
    const broker = new TransactionBroker();
    broker.half();
    const { halfMessages } = broker.harness.machine.transactions;
    const [first] = halfMessages.all();
    for (let i = 1; i < OPEN && first !== undefined; i++)
      halfMessages.add({ ...first, transaction: first.transaction + i });
    broker.lead();
    return broker;
  }

  test('schedules their checks over several turns, and checks each', () => {
    const broker = elected();
    const { clock, machine } = broker.harness;
    let turns = 0;
    clock.afterTurn = () => void turns++;
    clock.runDeferred();
    expect(turns).toBeGreaterThan(1);
    broker.pass(machine.setting('transactionTimeoutMs'));
    expect([...machine.transactions.halfMessages.all()].filter(({ checks }) => checks === 1).length).toBe(OPEN);
  });

  test('sets no timer after it has closed', () => {
    const { broker, clock } = elected().harness;
    broker.close();
    clock.runDeferred();
    expect(clock.timers).toBe(0);
  });
});

test('a message wakes the pops of many groups over several turns, and each gets it', () => {
  let groups = 0;
  const { broker, session } = holding((leader, client) => pop(leader, client, `g${groups++}`));
  const proposals = vi.spyOn(broker.replica, 'propose');
  const deferred: (() => void)[] = [];
  broker.clock.runDeferred();
  broker.clock.defer = (resume) => void deferred.push(resume);
  send(broker);
  expect(proposals.mock.calls.length).toBeLessThan(CROWD / 2);
  for (let turn = 0; turn < 100; turn++) {
    for (const resume of deferred.splice(0)) resume();
    broker.replica.settle();
  }
  expect([...session.answers.values()]).toMatchObject(Array.from({ length: CROWD }, () => ({ count: 1 })));
});

test('a broker that closes during its search for idle groups expires none', () => {
  const { broker } = holding(() => 0);
  for (let i = 0; i < CROWD; i++) broker.machine.groups.setOffset(`idle${i}`, 1, 0, 0);
  broker.replica.passTime(31 * 86_400_000);
  const defer = broker.clock.defer.bind(broker.clock);
  broker.clock.runDeferred();
  const closes = vi.spyOn(broker.broker, 'close');
  broker.clock.defer = (resume) =>
    defer(() => {
      broker.broker.close();
      resume();
    });
  broker.clock.advance(60_001);
  broker.replica.settle();
  expect([closes.mock.calls.length > 0, broker.machine.groups.size]).toEqual([true, CROWD]);
});
