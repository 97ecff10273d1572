import { setImmediate } from 'node:timers/promises';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { answerPage } from '../../../src/dashboard/answers/dispatch.ts';
import type { PageName, Pages } from '../../../src/dashboard/api/pages.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { PopRequest, PopResponse } from '../../../src/protocol/operations/pops.ts';
import type { HalfDescription } from '../../../src/protocol/operations/transactions.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { tagHash } from '../../../src/protocol/tag-hash.ts';
import { FakeCluster, intercepted, query, replica } from '../../tools/support/dashboard/fake-cluster.ts';
import { type BrokerHarness, makeBatch } from '../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../tools/support/fake-session.ts';

let cluster: FakeCluster;
let broker: BrokerHarness;
let session: FakeSession;
beforeEach(async () => {
  cluster = new FakeCluster();
  await cluster.port().admin.createTopic('jobs', { queues: 1 });
  broker = cluster.groups.broker('a');
  session = broker.session();
});

/** Reads everything anew, like a command. */
async function page<P extends PageName>(
  name: P,
  fields: Record<string, string> = {},
  isReadOnly = false,
): Promise<Pages[P]> {
  return (await answerPage(sourcesOf(cluster.port(), { user: null, isReadOnly }), name, query(fields))) as Pages[P];
}
const problems = async (): Promise<string[]> =>
  (await page('overview')).problems.map(({ kind, object, remedy }) => `${kind} ${object}: ${remedy}`);
const ages = async (): Promise<unknown[]> =>
  (await page('overview')).problems.map(({ kind, forMs, mayBeOlder }) =>
    mayBeOlder ? [kind, 'not known'] : [kind, forMs],
  );
const cause = async (): Promise<string | null> => (await page('group', { group: 'g' })).cause;
const only = (pattern: RegExp): unknown[] => [expect.stringMatching(pattern)];

function pass(ms: number): void {
  broker.replica.passTime(ms);
  broker.clock.advance(ms);
  broker.replica.settle();
}

function send(count: number, tag = 'paid', to = broker): void {
  to.sent(to.session(), 'jobs', 0, makeBatch({ tags: Array.from({ length: count }, () => tag) }));
}

async function pop(wanted: Partial<PopRequest> = {}, at = broker): Promise<PopResponse> {
  const from = at === broker ? session : at.session();
  const bounds = { maxMessages: 1, maxBytes: 1 << 20, invisibleMs: 60_000, waitMs: 0, maxAttempts: 100 };
  const id = at.request(from, Op.pop, {
    group: 'g',
    topic: 'jobs',
    queueId: -1,
    from: 'first',
    ordered: false,
    tagHashes: [],
    ...bounds,
    ...wanted,
  });
  for (let turn = 0; turn < 40 && !from.answers.has(id); turn++) {
    at.replica.settle();
    await Promise.resolve();
  }
  return from.answers.get(id) as PopResponse;
}

function ack({ queueId, checkpoint, baseOffset: offset }: PopResponse): void {
  broker.ask(session, Op.popAck, { group: 'g', topic: 'jobs', receipts: [{ queueId, checkpoint, offset }] });
}

describe('transactions', () => {
  const begin = (): unknown => broker.sent(session, 'jobs', 0, makeBatch({ half: 'shop', producerId: 1 }));
  const heartbeat = (): unknown => broker.ask(session, Op.producerHeartbeat, { group: 'shop' });

  test('without a producer are a problem from their first check on, and after they were discarded', async () => {
    await cluster.commit('g', 'jobs', 'a', 0, 0);
    begin();
    expect(await problems()).toEqual([]);
    pass(7_000);
    expect(await problems()).toEqual(
      only(/^transactionsUnanswered jobs: .*shop has not ended 1 transaction.*No producer/),
    );
    const findings = [{ title: 'Unanswered transactions' }];
    expect(await page('topic', { topic: 'jobs' })).toMatchObject({ messages: 0, openTransactions: 1, findings });
    expect(await cause()).toContain('has not ended 1 transaction');
    for (let check = 0; check < 16; check++) pass(60_000);
    expect(await problems()).toEqual(only(/has not ended 1 transaction.*No producer/));
    const [open] = broker.ask(session, Op.transactionList, { producerGroup: '', after: -1, limit: 1 }).halves;
    for (let check = 0; check < 16; check++) {
      broker.ask(session, Op.transactionEnd, { ...(open as HalfDescription), outcome: 'unknown', source: 'check' });
      pass(60_000);
    }
    expect(await problems()).toEqual(only(/given up on 1 transaction of shop.*TRANS_CHECK_MAX_TIME_TOPIC/));
    pass(600_000);
    expect(await problems()).toEqual([]);
  });

  test('that hold others up are a problem before their first check', async () => {
    const [, second] = [1, 2].map((idLow) => {
      const batch = makeBatch({ half: 'shop', producerId: idLow, idLow, orderingKey: 'ann', immunity: '600' });
      broker.sent(session, 'jobs', 0, batch);
      const { halves } = broker.ask(session, Op.transactionList, { producerGroup: '', after: -1, limit: 2 });
      broker.ask(session, Op.transactionJoin, halves.at(-1) as HalfDescription);
      return halves.at(-1) as HalfDescription;
    });
    broker.ask(session, Op.transactionEnd, { ...(second as HalfDescription), outcome: 'commit', source: 'producer' });
    pass(7_000);
    expect(await problems()).toEqual([]);
    pass(30_000);
    expect(await problems()).toEqual(only(/has not ended 1 transaction.*They hold up 1 committed message/));
  });

  test('with a producer may outlast their first check', async () => {
    begin();
    heartbeat();
    pass(7_000);
    expect(await problems()).toEqual([]);
    pass(30_000);
    heartbeat();
    expect(await problems()).toEqual(only(/answer checks with “unknown”/));
  });
});

describe('a filter', () => {
  const payed = { tagHashes: [tagHash('payed')], tags: ['payed'] };

  test('of a member that matches nothing is found, until it is corrected', async () => {
    const member = { group: 'g', member: 'm' };
    const join = { ...member, topics: ['jobs'], strategy: 'averagely', sessionTimeoutMs: 60_000 } as const;
    const { epoch, queues } = broker.ask(session, Op.groupJoin, join);
    const pull = (tag: string): unknown =>
      broker.pull(session, {
        ...member,
        topic: 'jobs',
        queueId: 0,
        epoch: queues[0]?.epoch ?? 0,
        tagHashes: [tagHash(tag)],
      });
    send(30);
    pull('payed');
    broker.ask(session, Op.groupHeartbeat, { ...member, epoch, tags: ['other', 'payed'] });
    expect(await problems()).toEqual(
      only(/^filterMatchesNothing g: The filter for jobs \(tags payed\) has skipped 30 messages/),
    );
    expect(await page('group', { group: 'g' })).toMatchObject({ filters: [{ topic: 'jobs', text: 'tags payed' }] });
    pass(4_000);
    expect(await ages()).toEqual([['filterMatchesNothing', 4_000]]);
    pull('paid');
    expect(await problems()).toEqual([]);
  });

  test('of a pop explains a few skipped messages, is a problem after many, and is hidden from read-only viewers', async () => {
    const filter = "region = 'north'";
    send(3);
    await pop({ filter });
    expect([await problems(), await cause()]).toEqual([
      [],
      expect.stringContaining("(SQL region = 'north') has skipped 3 messages"),
    ]);
    send(30);
    await pop({ filter });
    expect(await problems()).toEqual(only(/skipped 33 messages/));
    expect(JSON.stringify([await page('overview', {}, true), await page('group', { group: 'g' }, true)])).not.toContain(
      'north',
    );
    pass(121_000);
    expect(await problems()).toEqual([]);
  });

  test('that has matched in any broker group is no problem', async () => {
    send(30);
    await pop(payed);
    expect(await problems()).toEqual(only(/tags payed/));
    const other = cluster.groups.broker('b');
    send(1, 'payed', other);
    await pop(payed, other);
    expect(await problems()).toEqual([]);
  });
});

test('a quota is a problem while it keeps throttling, and not for one burst', async () => {
  const limits = { bytesPerSecond: -1, messagesPerSecond: 1, connections: -1, topics: -1 };
  broker.ask(session, Op.quotaSet, { kind: 'client', name: '*', each: false, ...limits });
  for (let i = 0; i < 3; i++) send(100);
  expect(await problems()).toEqual([]);
  pass(4_000);
  send(1);
  expect(await problems()).toEqual(
    only(/^quotaThrottles jobs: .*3 times: client \* has reached its quota of 1 message\b.*quota set/),
  );
  pass(31_000);
  expect(await problems()).toEqual([]);
});

describe('a pop consumer', () => {
  test.each(['manual', 'simple'] as const)(
    'of the kind %s that never acknowledges is the cause, and a problem once a message has expired',
    async (kind) => {
      const consumer = { kind, id: 'worker-1' };
      send(1);
      await pop({ consumer, invisibleMs: 20_000 });
      expect(await cause()).toBeNull();
      pass(12_000);
      await pop({ consumer });
      expect(await cause()).toMatch(/worker-1 has received 1 job and acknowledged none/);
      expect([await cause(), await problems()]).toEqual([expect.stringContaining('call ack()'), []]);
      pass(9_000);
      const again = await pop({ consumer });
      expect(await problems()).toEqual(
        only(/^notAcknowledged g: .*worker-1 has let 1 message expire, and acknowledged none/),
      );
      expect(await cause()).toContain('has let 1 message expire');
      pass(3_000);
      expect(await ages()).toEqual([['notAcknowledged', 3_000]]);
      ack(again);
      expect([await cause(), await problems()]).toEqual([null, []]);
    },
  );

  test('whose handler hangs is named with its message', async () => {
    const consumer = { kind: 'handler' } as const;
    send(2);
    ack(await pop({ consumer }));
    await pop({ consumer });
    pass(12_000);
    expect(await cause()).toBeNull();
    pass(20_000);
    expect(await cause()).toMatch(/^A job of jobs has been with .* for 32 s, in attempt 1: .*hangs/);
  });

  test('that is connected is not reported as missing, however far it is behind', async () => {
    send(200);
    // The leader judges the queue in the background.
    const step = (): Promise<void> => {
      pass(10_000);
      return setImmediate();
    };
    for (let steps = 0; steps < 40; steps++) {
      send(2);
      ack(await pop());
      await step();
    }
    expect(await problems()).toEqual(only(/^consumerLag g/));
    session.closed = true;
    await step();
    expect([await problems(), await cause()]).toEqual([
      only(/^noMembers g/),
      'No worker is connected. Start one. If one is running, it is paused, hangs in removed jobs, or cannot reach the brokers.',
    ]);
  });

  test('that has stopped asking for messages is taken for paused', async () => {
    send(2);
    ack(await pop({ consumer: { kind: 'handler' } }));
    expect(await cause()).toBeNull();
    pass(31_000);
    expect(await cause()).toMatch(/^No worker has asked for jobs for 31 s. Look for a pause/);
  });
});

test('a group whose next message expires in its broker group is the first problem', async () => {
  broker.ask(session, Op.backlogPolicySet, { topic: 'jobs', policy: 'drop' });
  await cluster.commit('g', 'jobs', 'a', 0, 0);
  send(1);
  pass(2_000);
  const port = cluster.port();
  const kindsIfExpiringAt = async (expiring: string): Promise<string[]> => {
    const intercept: Interceptor = async (request, send) => {
      const reply = await send(request);
      if (request.op === Op.diagnose && request.brokerName === expiring)
        Object.assign(reply.body, { expiring: { ageMs: 1_000, limit: 'disk' } });
      return reply;
    };
    const sources = sourcesOf(intercepted(port, intercept));
    const { problems: found } = (await answerPage(sources, 'overview', query())) as Pages['overview'];
    const group = (await answerPage(sources, 'group', query({ group: 'g' }))) as Pages['group'];
    expect(group.cause?.includes('add disk space')).toBe(found.length > 0);
    return found.map(({ kind, severity }) => `${kind} ${severity}`);
  };
  expect([await kindsIfExpiringAt('a'), await kindsIfExpiringAt('b')]).toEqual([['retentionNear bad'], []]);
});

test('a broker group that the other site has replaced is not reported as slow', async () => {
  cluster.views = [replica('b', 1, { role: 'leader', isSuperseded: true })];
  cluster.groups.before = (brokerName) => {
    if (brokerName === 'b') throw new LedgerError('DEADLINE_EXCEEDED');
  };
  expect(await page('overview')).toMatchObject({
    problems: [{ kind: 'superseded', object: 'b' }],
    failed: [{ brokerName: 'b' }],
  });
});

test('the overview is not green if a diagnosis is missing', async () => {
  cluster.groups.before = (brokerName, op) => {
    if (op === Op.diagnose && brokerName === 'b') throw new LedgerError('DEADLINE_EXCEEDED');
  };
  expect(await page('overview')).toMatchObject({
    problems: [{ kind: 'noAnswer', object: 'b' }],
    failed: [{ brokerName: 'b' }],
  });
});

describe('refusals', () => {
  const refuse = (group = 'g'): void =>
    broker.broker.refusals.refused(
      session,
      { op: Op.pop, body: { group, topic: 'jobs' } },
      'BAD_FILTER',
      'near "secret"',
    );

  test('replace the guess, are a problem while they go on, and are then forgotten', async () => {
    send(1);
    await cluster.commit('g', 'jobs', 'a', 0, 0);
    refuse();
    expect([await problems(), await cause()]).toEqual([[], expect.stringMatching(/^A pop request .*near "secret"\.$/)]);
    for (const ms of [2_000, 2_000]) {
      pass(ms);
      refuse();
    }
    expect(await problems()).toEqual(only(/^refused g: .*BAD_FILTER, 3 times/));
    pass(61_000);
    expect([await problems(), await cause()]).toEqual([[], expect.stringMatching(/^No consumer/)]);
    pass(600_000);
    expect((await page('overview')).refusals).toEqual([]);
  });

  test('that are a problem have their age, and the cause of their group does not repeat them', async () => {
    send(1);
    await cluster.commit('g', 'jobs', 'a', 0, 0);
    for (let step = 0; step < 20; step++) {
      refuse();
      pass(10_000);
    }

    expect(await ages()).toEqual([['refused', 200_000]]);
    expect((await page('overview')).toWatch).toMatchObject([{ cause: 'See the problem “Requests refused”.' }]);
    expect((await page('overview', { causes: 'whole' })).toWatch).toMatchObject([
      { cause: expect.stringContaining('BAD_FILTER') },
    ]);
  });

  describe('of a login', () => {
    const failLogin = (user: string): void => {
      const asker = { clientId: '', agent: '', address: '10.0.0.5', identity: { user } };
      broker.broker.refusals.refused(asker, { op: Op.hello, body: {} }, 'AUTHENTICATION_FAILED', 'wrong password');
    };
    const sentences = async (): Promise<string[]> => {
      const { problems, toWatch, advice = [] } = await page('overview');
      expect(toWatch).toHaveLength(3);
      const all = [...problems.map(({ remedy }) => remedy), ...toWatch.map(({ cause }) => cause ?? ''), ...advice];
      return all.filter((text) => text.includes('wrong password'));
    };
    beforeEach(async () => {
      send(1);
      for (const group of ['g', 'h', 'i']) await cluster.commit(group, 'jobs', 'a', 0, 0);
      pass(400_000);
    });

    test('are said once on the overview, with the users', async () => {
      for (let step = 0; step < 3; step++) {
        pass(2_000);
        for (const user of ['shop', 'billing']) failLogin(user);
      }

      expect(await sentences()).toEqual(only(/^A connection of user shop from 10.0.0.5 .* too: billing\.$/));
      expect(await cause()).toMatch(/^No consumer .* this may be why. A connection of user shop/);
    });

    test('that are too rare for a problem are one note', async () => {
      failLogin('shop');

      expect(await sentences()).toEqual(only(/^This may be why a group has no consumer. A connection of user shop/));
    });
  });

  test('and errors of handlers quote nothing to read-only viewers', async () => {
    refuse();
    broker.ask(session, Op.groupHandlerError, { group: 'g', topic: 'jobs', reason: 'secret' });
    for (const name of ['overview', 'topic', 'group'] as const) {
      const shown = await page(name, { group: 'g', topic: 'jobs' }, true);
      expect(shown).toMatchObject({ refusals: [{ count: 1 }], handlerErrors: [{ group: 'g' }] });
      expect(JSON.stringify(shown)).not.toContain('secret');
    }
  });

  test('are bounded', () => {
    for (let i = 0; i < 1_500; i++) refuse(`g${i}`);
    const { refusals = [] } = broker.ask(session, Op.diagnose, {});
    expect([refusals.length, refusals[0]?.group]).toEqual([1_000, 'g500']);
  });
});

test('classic consumers of one group with different topics are a problem, until they agree', async () => {
  const enter = (member: string, topics: string[]): unknown =>
    broker.ask(session, Op.groupJoin, {
      group: 'g',
      member,
      topics,
      strategy: 'byClients',
      sessionTimeoutMs: 10_000,
      retries: true,
    });
  enter('billing', ['jobs']);
  enter('mailer', ['mails']);
  const text = /member billing subscribes to jobs, but mailer does not \(1 of 2 members does\)/;
  expect([await problems(), await cause()]).toEqual([only(text), expect.stringMatching(text)]);
  enter('mailer', ['jobs']);
  expect(await problems()).toEqual([]);
});

test('classic consumers of one group with different filters are a problem, until they agree or one leaves', async () => {
  const pull = (member: string, tags: string[], filter?: string): unknown =>
    broker.pull(session, {
      group: 'g',
      member,
      topic: 'jobs',
      tagHashes: tags.map(tagHash),
      ...(filter !== undefined && { filter }),
    });
  for (const member of ['billing', 'mailer'])
    broker.ask(session, Op.groupJoin, {
      group: 'g',
      member,
      topics: ['jobs'],
      strategy: 'byClients',
      sessionTimeoutMs: 10_000,
    });
  pull('billing', ['paid', 'sent']);
  expect(await problems()).toEqual([]);
  pull('mailer', []);
  const text = /members billing and mailer have different filters for jobs/;
  expect([await problems(), await cause()]).toEqual([only(text), expect.stringMatching(text)]);
  pull('mailer', ['sent', 'paid']);
  expect(await problems()).toEqual([]);
  pull('mailer', ['sent', 'paid'], 'a = 1');
  expect(await problems()).toEqual(only(text));
  broker.ask(session, Op.groupLeave, { group: 'g', member: 'mailer' });
  expect(await problems()).toEqual([]);
});

test('a fair group is a problem while its consumers ask for order by queue', async () => {
  const none = { messages: 0, perMs: 1_000, concurrency: 0 };
  const limit = { ...none, topic: 'jobs', part: 0, parts: 1 };
  broker.ask(session, Op.groupFairLimit, { group: 'g', limit: { ...limit, perKey: none } });
  send(3);
  await pop();
  expect(await problems()).toEqual([]);
  broker.ask(session, Op.groupSettingsSet, { group: 'g', settings: { order: 'queue' } });
  await pop();
  expect(await problems()).toEqual(only(/^fairnessIgnored g: .*jobs.*group set g --order key/));
  expect(broker.lastEvents.get('fairness ignored')).toMatchObject({ group: 'g', topic: 'jobs' });
  pass(4_000);
  expect(await ages()).toEqual([['fairnessIgnored', 4_000]]);
  broker.ask(session, Op.groupLimit, { group: 'g', limit });
  expect(await problems()).toEqual([]);
});

test('a fair group is a problem while more jobs wait than the leader has room for', async () => {
  const { maxPopWaiting } = StateLimits;
  Object.assign(StateLimits, { maxPopWaiting: 8 });
  onTestFinished(() => void Object.assign(StateLimits, { maxPopWaiting }));
  const none = { messages: 0, perMs: 1_000, concurrency: 0 };
  broker.ask(session, Op.groupFairLimit, {
    group: 'g',
    limit: { ...none, topic: 'jobs', part: 0, parts: 1, perKey: none },
  });
  send(3);
  await pop();
  expect(await problems()).toEqual([]);
  send(20);
  await pop();
  expect(await problems()).toEqual(only(/^fairnessOutOfRoom g: .*1 queue of jobs.*group keys g --topic jobs/));
  expect(await cause()).toContain('no room for more waiting jobs');
});
