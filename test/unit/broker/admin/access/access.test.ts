import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { PermissionRules } from '../../../../../src/protocol/access/permission-rules.ts';
import { verifierOf } from '../../../../../src/protocol/access/scram.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { formatMessageId } from '../../../../../src/protocol/message-id.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { entry, SecuredBroker } from '../../../../tools/support/broker/secured.ts';
import { type BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';
import { userOf } from '../../../../tools/support/users.ts';

const ID = { idHigh: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8), idLow: 9 };

function start(mode: 'open' | 'observe' | 'enforce' = 'enforce') {
  const broker = new SecuredBroker(mode);
  const { harness } = broker;
  const admin = harness.session('admin');
  for (const topic of ['orders', 'vip']) harness.ask(admin, Op.topicPut, newTopic(harness, topic));
  return { broker, harness, admin };
}
/** Detail of the only refusal of a session. */
const detailOf = (session: FakeSession): string => [...session.details.values()].join();
const POP = {
  topic: 'orders',
  group: 'g',
  queueId: -1,
  maxMessages: 1,
  maxBytes: 1_024,
  invisibleMs: 60_000,
  waitMs: 30_000,
} as const;

describe('a refusal', () => {
  test('names user, action, resource, address and the entry that decides', () => {
    const { broker, harness } = start();
    broker.put('billing', ['Pub Topic:*', 'Deny Pub Topic:v*']);
    const session = harness.session('billing');
    harness.send(session, 'vip', 0, makeBatch());
    expect(detailOf(session)).toBe(
      'user "billing" from 127.0.0.1 has no permission Pub on Topic:vip: the entry "Deny Pub Topic:v*" decides',
    );
    const fields = { user: 'billing', address: '127.0.0.1', operation: 'send', resource: 'Topic:vip', actions: 'Pub' };
    expect(harness.lastEvents.get('access refused')).toMatchObject(fields);
  });

  test.each([
    ['OFFSET_OUT_OF_RANGE', { queueId: 0, offset: 9 }, 'begins at offset 0'],
    ['QUEUE_NOT_FOUND', { queueId: 9, offset: 0 }, 'has 1 queue there'],
  ])('with %s describes only a topic that the user may see', (code, place, description) => {
    const { broker, harness, admin } = start();
    harness.ask(admin, Op.groupResetOffset, { group: 'g', topic: 'vip', queueId: 0, offset: 0 });
    broker.put('billing', ['Update Topic:orders', 'Sub,Update Group:g']);
    const details = (topic: string, refusal: string): string[] => {
      const session = harness.session('billing');
      harness.request(session, Op.offsetCommit, { group: 'g', member: '', epoch: 0, offsets: [{ topic, ...place }] });
      harness.clock.advance(1_000);
      expect(harness.ask(session, Op.groupResetOffset, { group: 'g', topic, ...place })).toBe(refusal);
      return [...session.details.values()];
    };
    expect(details('orders', code).map((detail) => detail.includes(description))).toEqual([true, true]);
    expect(details('vip', 'NO_PERMISSION').map((detail) => detail.includes(description))).toEqual([false, false]);
  });

  test.each([
    ['a reset without the topic', ['Update Group:g'], Op.groupResetOffset, { topic: 'vip', queueId: 0, offset: 0 }],
    ['a wildcard for the group', ['Sub Topic:orders', 'Sub Group:*'], Op.pop, POP],
    ['denied replies', ['Sub Topic:*', 'Deny Sub Topic:vip'], Op.pop, { ...POP, topic: 'vip-replies' }],
    ['a denied topic', ['Sub Topic:*', 'Deny Sub Topic:vip'], Op.pop, { ...POP, topic: 'vip' }],
    ['a missing group', ['Sub Topic:orders'], Op.pop, POP],
  ] as const)('meets %s', (_, entries, op, request) => {
    const { broker, harness, admin } = start();
    harness.ask(admin, Op.groupResetOffset, { group: 'g', topic: 'vip', queueId: 0, offset: 0 });
    broker.put('billing', [...entries]);
    const session = harness.session('billing');
    expect(harness.ask(session, op, { group: 'g', ...request } as never)).toBe('NO_PERMISSION');
  });

  test('of one part of a send leaves the others alone', () => {
    const { broker, harness } = start();
    broker.put('billing', ['Pub Topic:orders']);
    const session = harness.session('billing');
    const batch = makeBatch();
    const parts = ['vip', 'orders'].map((topic) => ({ topic, queueId: 0, sizeBytes: batch.length }));
    const id = harness.request(
      session,
      Op.send,
      { oneWay: false, replication: 0, parts },
      Buffer.concat([batch, batch]),
    );
    harness.replica.settle();
    expect((session.answers.get(id) as number[]).filter((_, at) => at % 3 === 0)).toEqual([
      ERRORS.NO_PERMISSION.number,
      0,
    ]);
    // One-way sends are never answered.
    harness.request(session, Op.send, { oneWay: true, replication: 0, parts: parts.slice(0, 1) }, batch);
    expect(session.answerCount).toBe(1);
    expect(harness.machine.topics.named('vip')?.queues[0]?.nextOffset).toBe(0);
  });
});

test('a message is not found out by its id, nor by the retry topic of another group', async () => {
  const { broker, harness, admin } = start();
  harness.sent(admin, 'vip', 0, makeBatch(ID));
  broker.put('billing', ['Sub Topic:orders', 'Sub Group:billing']);
  const session = harness.session('billing');
  const get = { id: formatMessageId({ high: ID.idHigh, low: ID.idLow }), topic: '', queueId: 0, offset: 0 };
  const byId = harness.request(session, Op.messageGet, get);
  for (let turn = 0; turn < 50; turn++) await Promise.resolve();
  expect(session.answers.get(byId)).toBe('NO_PERMISSION');
  const retry = harness.pull(session, { topic: '%RETRY%other' });
  expect(session.answers.get(retry)).toBe('NO_PERMISSION');
  expect(session.answers.get(harness.pull(session, { topic: '%RETRY%billing' }))).toBe('TOPIC_NOT_FOUND');
});

test('routes and lists have only topics and groups on which the user may do something', () => {
  const { broker, harness, admin } = start();
  harness.join(admin, 'hidden', 'm', ['orders']);
  harness.join(admin, 'shown', 'm', ['orders']);
  broker.put('billing', ['Get Topic:orders', 'Get Group:sh*']);
  const session = harness.session('billing');
  const names = ({ topics }: { topics: readonly { topic: string }[] }): string[] => topics.map(({ topic }) => topic);
  expect(names(harness.ask(session, Op.topicList, { topics: [] }))).toEqual(['orders']);
  expect(harness.ask(session, Op.groupList, {}).groups.map(({ group }) => group)).toEqual(['shown']);
  const route = harness.ask(session, Op.route, { topics: ['orders', 'vip'] });
  expect(names(route)).not.toContain('vip');
  const reason =
    /no permission at all on Topic:vip: no entry matches. A worker .*--allow 'Sub Topic:vip'.*A sender .*--allow 'Pub Topic:vip'`$/;
  expect(route.refused).toEqual([{ topic: 'vip', reason: expect.stringMatching(reason) }]);
});

test('the refusal of a route advises no grant that would undo a denial, or open all topics', () => {
  const { broker, harness } = start();
  broker.put('analyst', ['Sub Topic:*', 'Deny All Topic:vip']);
  const { refused } = harness.ask(harness.session('analyst'), Op.route, { topics: ['vip', 'rmq_sys_wheel_timer'] });
  expect(refused?.map(({ reason }) => reason)).toEqual([
    expect.stringMatching(/decides$/),
    expect.stringMatching(/its full name$/),
  ]);
});

test('the refusal of a user at the wrong address says so, and advises no grant for all addresses', () => {
  const { broker, harness } = start();
  broker.put('mailer', [], { permissions: [{ ...entry('Sub Topic:orders'), sources: ['10.0.0.0/8'] }] });
  const { refused } = harness.ask(harness.session('mailer'), Op.route, { topics: ['orders', 'vip'] });
  expect(refused?.map(({ reason }) => reason)).toEqual([
    expect.stringMatching(/no entry matches; an entry allows it only from other addresses$/),
    expect.stringMatching(/no entry matches. A worker/),
  ]);
});

test('a user who may not monitor the timers is not sent to the grant that reads them', () => {
  const { broker, harness } = start();
  broker.put('analyst', ['Sub Topic:*']);
  const session = harness.session('analyst');
  harness.ask(session, Op.queueRange, { topic: 'SCHEDULE_TOPIC_XXXX', queueId: 0, timeMs: 0 });
  expect(detailOf(session)).toMatch(/Sub or Get.*an entry for more than Get and List needs its full name$/);
});

test('a route request for many refused topics explains only some, and still finds the allowed ones', () => {
  const { broker, harness } = start();
  broker.put('billing', ['Get Topic:orders']);
  const session = harness.session('billing');
  const names = Array.from({ length: 9_999 }, (_, at) => `t${at}`);
  const { topics, refused } = harness.ask(session, Op.route, { topics: [...names, 'orders'] });
  expect([topics.map(({ topic }) => topic), refused?.length, harness.broker.access.refusals]).toEqual([
    ['orders'],
    100,
    100,
  ]);
  // Above 10,000 names the rest counts as unknown.
  expect(harness.ask(session, Op.route, { topics: [...names, 'one more', 'orders'] }).topics).toEqual([]);
});

test('only members of a producer group that may send to the topic are asked for outcomes', () => {
  const { broker, harness, admin } = start();
  broker.put('reader', ['Sub,Get Topic:vip']);
  const reader = harness.session('reader');
  harness.ask(reader, Op.producerHeartbeat, { group: 'payments' });
  harness.sent(admin, 'vip', 0, makeBatch({ producerId: 5, half: 'payments' }));
  harness.replica.passTime(10_000);
  harness.clock.advance(10_000);
  harness.replica.settle();
  harness.ask(admin, Op.producerHeartbeat, { group: 'payments' });
  expect([reader.pushes.length, admin.pushes.length]).toEqual([0, 1]);
});

test('observe lets requests pass, and reports each kind of refusal once in a minute', () => {
  const { harness } = start('observe');
  const session = harness.session();
  for (let each = 0; each < 3; each++) expect(harness.sent(session, 'orders', 0, makeBatch())[0]).toBe(0);
  const reports = () => harness.events.filter((name) => name === 'access would be refused').length;
  expect([reports(), harness.broker.access.refusals]).toEqual([1, 3]);
  harness.clock.advance(60_000);
  harness.sent(session, 'orders', 0, makeBatch());
  expect(reports()).toBe(2);
});

test.each([
  ['open', false, '127.0.0.1:5', true],
  ['open', false, '[::1]:5', true],
  ['open', false, '10.0.0.7:5', false],
  // A client behind a proxy on the broker's machine has a local address, too.
  ['open', true, '127.0.0.1:5', false],
  ['observe', false, '127.0.0.1:5', false],
] as const)(
  'mode %s, with an admin: %s: whether a client without a login manages users from %s: %s',
  (mode, hasAdmin, address, isAllowed) => {
    const { harness } = new SecuredBroker(mode, hasAdmin);
    const session = Object.assign(harness.session(), { address });
    const answer = harness.ask(session, Op.userList, { name: '', after: '', keys: false }) as unknown;
    expect(answer === 'NO_PERMISSION').toBe(!isAllowed);
  },
);

test('a guessed number of a transaction does not reveal its topic', () => {
  const { broker, harness, admin } = start();
  const transaction = harness.sent(admin, 'vip', 0, makeBatch({ ...ID, producerId: 5, half: 'payments' }))[1] as number;
  broker.put('billing', []);
  const end = (messageId: string) => {
    const session = harness.session('billing');
    const body = { transaction, messageId, producerGroup: 'payments', outcome: 'commit', source: 'producer' } as const;
    return [harness.ask(session, Op.transactionEnd, body), detailOf(session)];
  };
  expect(end('guessed')).toEqual(['TRANSACTION_NOT_FOUND', expect.not.stringContaining('vip')]);
  const known = formatMessageId({ high: ID.idHigh, low: ID.idLow });
  expect(end(known)).toEqual(['NO_PERMISSION', expect.stringContaining('Topic:vip')]);
});

test('a list of outcomes ends only the transactions of topics to which the user may send', () => {
  const { broker, harness, admin } = start();
  const outcomes = ['vip', 'orders', 'vip', 'vip', 'orders'].map((topic, i) => ({
    transaction: harness.sent(
      admin,
      topic,
      0,
      makeBatch({ ...ID, idLow: i, producerId: 5 + i, half: 'payments' }),
    )[1] as number,
    messageId: formatMessageId({ high: ID.idHigh, low: i }),
    commit: i !== 2,
  }));
  const guessed = { transaction: outcomes[0]?.transaction as number, messageId: 'guessed', commit: false };
  broker.put('billing', ['Pub Topic:orders']);
  const answer = harness.ask(harness.session('billing'), Op.transactionOutcomes, {
    producerGroup: 'payments',
    outcomes: [...outcomes, guessed],
  });
  const denied = [ERRORS.NO_PERMISSION.number, -1];
  expect(answer).toEqual({
    results: [denied, [0, 0], denied, denied, [0, 1], [ERRORS.TRANSACTION_NOT_FOUND.number, -1]].flat(),
  });
  expect(harness.machine.transactions.halfMessages.size).toBe(3);
});

test('sessions of a user on one host share what is remembered about topics, until the user changes', () => {
  const { broker, harness } = start();
  const looked = vi.spyOn(PermissionRules.prototype, 'allowed');
  onTestFinished(() => looked.mockRestore());
  broker.put('billing', ['Pub Topic:orders']);
  const sessions = [harness.session('billing'), harness.session('billing')];
  const send = () => sessions.map((session) => harness.sent(session, 'orders', 0, makeBatch())[0]);
  expect([send(), looked.mock.calls.length]).toEqual([[0, 0], 1]);
  broker.put('billing', []);
  const refused = sessions.map((session) => session.answers.get(harness.send(session, 'orders', 0, makeBatch())));
  expect(refused).toEqual(['NO_PERMISSION', 'NO_PERMISSION']);
});

test('events of administrative requests name the user', () => {
  const { harness, admin } = start();
  harness.ask(admin, Op.groupDelete, { group: 'g', deadLetters: false });
  expect(harness.lastEvents.get('group delete')).toMatchObject({ user: 'admin' });
});

describe('when the record of a user changes', () => {
  test('the parked pulls of all its sessions on one host end', () => {
    const { broker, harness } = start();
    broker.put('billing', ['Sub Topic:*']);
    const sessions = [harness.session('billing'), harness.session('billing')];
    const pulls = sessions.map((session) => harness.pull(session, { topic: 'vip', waitMs: 30_000 }));
    expect(sessions.map(({ answerCount }) => answerCount)).toEqual([0, 0]);
    broker.put('billing', []);
    expect(sessions.map(({ answers }, at) => answers.get(pulls[at] as number))).toEqual([
      'NO_PERMISSION',
      'NO_PERMISSION',
    ]);
  });

  test('parked pulls and pops that are no longer allowed end, and the others stay', () => {
    const { broker, harness } = start();
    broker.put('billing', ['Sub Topic:*', 'Sub Group:*']);
    const session = harness.session('billing');
    const pulls = ['vip', 'orders'].map((topic) => harness.pull(session, { topic, waitMs: 30_000 }));
    const pops = (['vip', 'orders'] as const).map((topic) =>
      harness.request(session, Op.pop, {
        ...POP,
        topic,
        from: 'first',
        ordered: false,
        maxAttempts: 16,
        tagHashes: [],
      }),
    );
    harness.replica.settle();
    expect(session.answerCount).toBe(0);
    broker.put('billing', ['Sub Topic:*', 'Sub Group:*', 'Deny Sub Topic:vip']);
    expect([...pulls, ...pops].map((id) => session.answers.get(id))).toEqual([
      'NO_PERMISSION',
      undefined,
      'NO_PERMISSION',
      undefined,
    ]);
    expect(session.ended).toEqual([]);
  });

  test('a pull and a pop that are reading files get no messages', async () => {
    const { broker, harness, admin } = start();
    harness.sent(admin, 'orders', 0, makeBatch());
    broker.put('billing', ['Sub Topic:*', 'Sub Group:*']);
    const session = harness.session('billing');
    const pop = (by: FakeSession) =>
      harness.request(by, Op.pop, { ...POP, waitMs: 0, from: 'first', ordered: false, maxAttempts: 16, tagHashes: [] });
    const turns = async () => {
      for (let turn = 0; turn < 50; turn++) {
        harness.replica.settle();
        await Promise.resolve();
      }
    };
    vi.spyOn(harness.replica, 'readHot').mockReturnValue(null);
    const ids = [harness.pull(session, { topic: 'orders', waitMs: 30_000 }), pop(session)];
    expect(session.answerCount).toBe(0);
    broker.put('billing', []);
    await turns();
    expect(ids.map((id) => session.answers.get(id))).toEqual(['NO_PERMISSION', expect.objectContaining({ count: 0 })]);
    // The message is there for other consumers.
    const next = pop(admin);
    await turns();
    expect(admin.answers.get(next)).toMatchObject({ count: 1 });
  });

  const keys = (letter: string) => verifierOf({ clientKey: Buffer.from(letter), serverKey: Buffer.from(letter) });
  const [old, next] = [keys('a'), keys('b')];
  /** Sessions of a user that logged in with the old and with the next password. */
  const sessionsOf = (harness: BrokerHarness, user: string) =>
    [old, next].map(({ storedKey }) => {
      const session = harness.session();
      session.identity = { user, storedKey, tls: undefined };
      harness.broker.opened(session, {
        minVersion: 1,
        maxVersion: 1,
        clientId: '',
        namespace: '',
        zone: '',
        agent: '',
      });
      return session;
    });

  test('sessions end whose login would fail now, with the reason', () => {
    const { broker, harness } = start();
    broker.put('billing', [], { passwords: [old, next] });
    const sessions = sessionsOf(harness, 'billing');
    const ended = () => sessions.map((session) => session.ended.splice(0).join());
    broker.put('billing', ['Sub Topic:*'], { passwords: [old, next] });
    expect(ended()).toEqual(['', '']);
    broker.put('billing', [], { passwords: [next] });
    expect(ended()).toEqual(['AUTHENTICATION_FAILED: user "billing" no longer has the password of this login', '']);
    harness.broker.closed(sessions[0] as FakeSession);
    broker.put('billing', [], { passwords: [next], enabled: false });
    expect(ended()).toEqual(['', 'AUTHENTICATION_FAILED: user "billing" was disabled']);
    broker.put('billing', [], { deleted: true });
    expect(ended()).toEqual(['', 'AUTHENTICATION_FAILED: user "billing" was deleted']);
  });

  test('the same holds for the administrator in the configuration', () => {
    const { broker, harness } = start();
    const passwords = (...verifiers: (typeof old)[]): void => {
      broker.admin = userOf('admin', { type: 'super', passwords: verifiers });
      harness.broker.adminChanged();
    };
    passwords(old, next);
    const sessions = sessionsOf(harness, 'admin');
    passwords(next);
    expect(sessions.map(({ ended }) => ended.join())).toEqual([
      'AUTHENTICATION_FAILED: user "admin" no longer has the password of this login',
      '',
    ]);
    expect(harness.ask(sessions[1] as FakeSession, Op.userList, { name: '', after: '', keys: false }).users).toEqual(
      [],
    );
  });
});

test('a diagnosis names only the topics and groups that the user sees', () => {
  const { broker, harness, admin } = start();
  for (const topic of ['orders', 'vip']) {
    harness.sent(admin, topic, 0, makeBatch({ producerId: 5, half: 'payments' }));
    for (const group of ['g', 'other']) harness.pull(admin, { topic, queueId: 0, group, tagHashes: [1] });
  }
  broker.put('billing', ['Get Topic:orders', 'Get Group:g']);
  expect(harness.ask(admin, Op.diagnose, {}).filters).toHaveLength(4);
  const seen = { filters: [{ group: 'g', topic: 'orders' }], transactions: [{ topic: 'orders', open: 1 }] };
  expect(harness.ask(harness.session('billing'), Op.diagnose, {})).toMatchObject(seen);
});
