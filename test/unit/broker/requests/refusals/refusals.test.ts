import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { NO_LIMIT } from '../../../../../src/broker/sending/quotas/state.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { Op, type RequestOp, type Requests } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { FakeSession } from '../../../../tools/support/fake-session.ts';
import { changedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

const SRC = join(import.meta.dirname, '../../../../../src');
const JOIN = {
  group: 'g',
  member: 'second',
  topics: ['T'],
  sessionTimeoutMs: 0,
  strategy: 'sticky',
  retries: true,
} as const;

function world() {
  const broker = BrokerHarness.ready({ T: 4 });
  const session = broker.session();
  broker.featureLevel.announcedLevel = () => NEWEST_FEATURE_LEVEL;
  broker.ask(session, Op.featureLevelRaise, { level: 0 });
  /** The text of the last request's refusal. */
  const cause = (): string | undefined => session.details.get(Math.max(...session.answers.keys()));
  const refusal = <O extends RequestOp>(op: O, body: Requests[O]): string =>
    `${broker.ask(session, op, body)}: ${cause()}`;
  return { broker, session, cause, refusal };
}

describe('refusals name the cause, its value and the remedy', () => {
  test('the limit of queues, at creation and at a change', () => {
    const { broker, session, refusal } = world();
    broker.ask(session, Op.topicPut, newTopic(broker, 'U', { queues: 60_000 }));
    expect(refusal(Op.topicPut, newTopic(broker, 'V', { queues: 50_000 }))).toMatch(
      /^TOO_MANY: V needs 50000 more queues, but broker group \S+ has 60004 of at most 100000: .*--queues.*ledgermq topic delete/,
    );
    expect(refusal(Op.topicPut, changedTopic(broker, 'T', { queues: 50_000 }))).toContain('T needs 49996 more queues');
  });

  test('topics', () => {
    const { broker, refusal } = world();
    expect(refusal(Op.topicPut, newTopic(broker, 'T'))).toMatch(/^TOPIC_CONFLICT: .*topic describe T/);
    expect(refusal(Op.topicPut, newTopic(broker, 'U', { queues: 0 }))).toContain(
      `1 to ${StateLimits.maxQueuesPerTopic} queues in a broker group, not 0`,
    );
    expect(refusal(Op.topicPut, changedTopic(broker, 'T', { queues: 2 }))).toMatch(
      /has 4 queues .* cannot shrink to 2/,
    );
    expect(refusal(Op.queueRange, { topic: 'T', queueId: 9, timeMs: 0 })).toMatch(
      /no queue 9 of T: the topic has 4 queues/,
    );
  });

  test.each([
    [{ topics: ['U'] }, 'subscribes to T, unlike this one, and does not subscribe to U'],
    [{ strategy: 'broadcasting' }, 'uses the strategy sticky, and this one the mode broadcasting'],
    [{ filterHash: 2 }, 'has other tags or another filter expression for T'],
  ] as const)('a member that differs by %o', (difference, text) => {
    const { broker, session, refusal } = world();
    broker.ask(session, Op.topicPut, newTopic(broker, 'U'));
    broker.ask(session, Op.groupJoin, { ...JOIN, member: 'first', filterHash: 1 });
    const conflict = refusal(Op.groupJoin, { ...JOIN, filterHash: 1, ...difference });
    expect(conflict).toContain(`GROUP_MODE_CONFLICT: member first at ${session.address} of consumer group g ${text}.`);
    expect(conflict).toMatch(
      /compare the options in the two programs.*`ledgermq group describe g` shows who they are, but no filters/,
    );
  });

  test('parts of a send, before their proposal and at apply', () => {
    const { broker, session, cause } = world();
    broker.sent(session, 'T', 0, makeBatch({ producerId: 7, sequence: 5 }));
    expect(cause()).toMatch(/in queue 0 of T, the sequence of this producer is not known/);
    broker.sent(session, 'T', 0, makeBatch({ bodyBytes: 5 * 1024 * 1024 }));
    expect(cause()).toMatch(/setting maxBatchBytes allows \d+/);
    broker.ask(session, Op.topicPut, changedTopic(broker, 'T', { perm: 4 }));
    broker.sent(session, 'T', 0, makeBatch());
    expect(cause()).toMatch(/T has the permission r; `ledgermq topic update T --perm rw`/);
  });

  test('quotas of rates, topics and connections', () => {
    const { broker, session, cause, refusal } = world();
    const none = {
      each: false,
      bytesPerSecond: NO_LIMIT,
      messagesPerSecond: NO_LIMIT,
      connections: NO_LIMIT,
      topics: NO_LIMIT,
    };
    broker.ask(session, Op.quotaSet, { ...none, kind: 'namespace', name: 'shop', topics: 1, messagesPerSecond: 4 });
    broker.ask(session, Op.topicPut, newTopic(broker, 'shop%a'));
    expect(refusal(Op.topicPut, newTopic(broker, 'shop%b'))).toMatch(
      /namespace shop .* quota of 1 topics; `ledgermq quota set --namespace/,
    );
    for (let i = 0; i < 2; i++) broker.sent(session, 'shop%a', 0, makeBatch({ count: 100 }));
    expect(cause()).toContain('quota of 4 messages per second');
    broker.ask(session, Op.quotaSet, { ...none, kind: 'client', name: '*', connections: 0 });
    const hello = { minVersion: 1, maxVersion: 1, clientId: 'c', namespace: '', zone: '', agent: 'test' };
    expect(broker.broker.opened(new FakeSession(), hello)?.detail).toContain(
      "0 connections to each broker; `ledgermq quota set --client '*'`",
    );
  });

  test('single offsets of a commit', () => {
    const { broker, session } = world();
    const offsets = [0, 9].map((offset) => ({ topic: 'T', queueId: 1, offset }));
    const id = broker.request(session, Op.offsetCommit, { group: 'g', member: '', epoch: 0, offsets });
    broker.clock.advance(1_000);
    broker.ask(session, Op.ping, {});
    expect(session.answers.get(id)).toEqual({ errors: [0, ERRORS.OFFSET_OUT_OF_RANGE.number] });
    expect(session.details.get(id)).toMatch(
      /^offset 9 is out of range: queue 1 of T begins at offset 0, and its next message gets offset 0/,
    );
  });

  // Session.refuse() demands a text by its type. LedgerError cannot, because users create it, too.
  test('no broker throws an error that has only its code', () => {
    const bare = ['broker', 'gateway', 'replica', 'server'].flatMap((part) =>
      readdirSync(join(SRC, part), { recursive: true, encoding: 'utf8' })
        .filter((file) => file.endsWith('.ts'))
        .flatMap((file) =>
          [...readFileSync(join(SRC, part, file), 'utf8').matchAll(/new LedgerError\((?:[^,()]|\([^,()]*\))*\)/g)].map(
            ([call]) => `${part}/${file}: ${call}`,
          ),
        ),
    );
    expect(bare).toEqual([]);
  });
});
