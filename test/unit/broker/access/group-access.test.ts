import { describe, expect, test } from 'vitest';
import { packAfter } from '../../../../src/protocol/after-list.ts';
import { Op, type RequestOp, type Responses } from '../../../../src/protocol/operations.ts';
import { Property } from '../../../../src/protocol/properties.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { deletedTopic, newTopic } from '../../../tools/support/topic-requests.ts';
import { REQUESTS } from '../../protocol/samples.ts';
import { SecuredBroker } from './secured.ts';

const REFUSED = 'NO_PERMISSION';
const ANALYST = ['All Topic:*', 'All Group:*', 'Deny All Topic:payroll'];
const LETTERS = { topic: '%DLQ%g', queueId: 0 };
const PULL = {
  ...LETTERS,
  group: '',
  member: '',
  epoch: 0,
  maxMessages: 10,
  maxBytes: 2 ** 20,
  waitMs: 0,
  tagHashes: [],
};
const TURNS = 100;

/** The group `g` has one dead letter of each of these topics. The user `u` has these entries. */
async function start(entries: readonly string[], failedIn: readonly string[] = []) {
  const broker = new SecuredBroker();
  const { harness } = broker;
  const admin = harness.session('admin');
  broker.put('u', entries);
  const user = harness.session('u');

  const ask = async <O extends RequestOp>(op: O, fields: object, session = user): Promise<Responses[O]> => {
    const requestId = harness.request(session, op, { ...REQUESTS[op], ...fields });
    for (let turn = 0; turn < TURNS && !session.answers.has(requestId); turn++) {
      harness.replica.settle();
      await new Promise(setImmediate);
    }
    expect(session.answers.has(requestId)).toBe(true);
    return session.answers.get(requestId) as Responses[O];
  };

  for (const topic of ['open', 'payroll', 'payroll-replies']) harness.ask(admin, Op.topicPut, newTopic(harness, topic));
  for (const topic of failedIn) {
    harness.sent(admin, topic, 0, makeBatch());
    const place = { topic, group: 'g', queueId: 0 };
    const taking = { ...place, from: 'first', ordered: false, tagHashes: [], maxMessages: 1, invisibleMs: 10 };
    const { checkpoint } = await ask(Op.pop, taking, admin);
    await ask(Op.popDeadLetter, { ...place, checkpoint, offset: 0, reason: `error in ${topic}` }, admin);
  }
  expect(harness.machine.topics.named(LETTERS.topic)?.queues[0]?.nextOffset ?? 0).toBe(failedIn.length);
  return { broker, harness, admin, user, ask };
}

describe('dead letters of an allowed and of a denied topic', () => {
  test('a pull ends before the denied one, and is refused there whatever its filter', async () => {
    const { ask } = await start(ANALYST, ['open', 'payroll']);

    expect(await ask(Op.pull, { ...PULL, offset: 0 })).toMatchObject({ nextOffset: 1, batches: [{ baseOffset: 0 }] });
    for (const filter of [{}, { tagHashes: [1] }, { filter: "a = 'no match'" }])
      expect(await ask(Op.pull, { ...PULL, offset: 1, ...filter })).toBe(REFUSED);
  });

  test('only the allowed one shows its error, and can be removed', async () => {
    const { ask } = await start(ANALYST, ['open', 'payroll']);

    const { reasons } = await ask(Op.deadLetterMarks, { group: 'g', from: 0, to: 2 });
    expect(reasons?.map(({ reason }) => reason)).toEqual(['error in open']);
    expect(await ask(Op.deadLetterRemove, { group: 'g', offsets: [0, 1] })).toBe(REFUSED);
    expect(await ask(Op.deadLetterRemove, { group: 'g', offsets: [0] })).toEqual({ errors: [0] });
  });

  test("the denied one stays closed when its group has left the topic, also for the group's full name", async () => {
    const { harness, admin, ask } = await start([...ANALYST, 'All Group:g'], ['open', 'payroll']);
    harness.machine.groups.named('g')?.offsets.clear();

    expect(await ask(Op.messageGet, { ...LETTERS, id: '', offset: 1 })).toBe(REFUSED);
    expect(await ask(Op.pop, { ...LETTERS, group: 'mine' })).toBe(REFUSED);
    expect(await ask(Op.deadLettersPurge, { group: 'g' })).toBe(REFUSED);
    expect(await ask(Op.groupDelete, { group: 'g', deadLetters: true })).toBe(REFUSED);
    expect(await ask(Op.deadLettersPurge, { group: 'g' }, admin)).toEqual({ messages: 2 });
  });
});

test.each([
  ["its group's full name", ['All Group:g']],
  ['Sub on all topics', ['Sub Topic:*', 'All Group:*']],
])('a dead letter of a deleted topic needs %s', async (_rights, entries) => {
  const { broker, harness, admin, ask } = await start(ANALYST, ['payroll']);
  await ask(Op.topicPut, deletedTopic(harness, 'payroll'), admin);
  expect(await ask(Op.deadLettersPurge, { group: 'g' })).toBe(REFUSED);

  broker.put('u', entries);
  expect(await ask(Op.deadLettersPurge, { group: 'g' })).toEqual({ messages: 1 });
});

describe('a group that reads a denied topic', () => {
  const OFFSET = { topic: 'payroll', queueId: 0, offset: 1 };

  test.each([
    ['a wildcard', ANALYST, ['payroll'], [false, false]],
    ['a wildcard and another of its topics', ANALYST, ['open', 'payroll'], [true, false]],
    ['its full name', [...ANALYST, 'All Group:g'], ['payroll'], [true, true]],
  ])('%s decides who backs off and pauses, and moves no offset', async (_rights, entries, topics, allowed) => {
    const { ask } = await start(entries, topics);

    const answers: unknown[] = [await ask(Op.groupBackOff, { group: 'g' }), await ask(Op.groupPause, { group: 'g' })];
    expect(answers.map((answer) => answer !== REFUSED)).toEqual(allowed);
    expect(await ask(Op.offsetCommit, { group: 'g', member: '', offsets: [OFFSET] })).toBe(REFUSED);
    expect(await ask(Op.groupResetOffset, { group: 'g', ...OFFSET })).toBe(REFUSED);
    expect(await ask(Op.groupForget, { group: 'g', topic: 'payroll' })).toBe(REFUSED);
    expect(await ask(Op.groupDelete, { group: 'g', deadLetters: false })).toBe(REFUSED);
  });
});

test.each([
  ['Deny All Topic:payroll', false],
  ['Deny Pub Topic:payroll', true],
  ['Deny Sub Topic:payroll', true],
])('with %s, a job may wait for a part there: %s', async (denial, isStored) => {
  const { harness, user } = await start(['All Topic:*', denial]);
  const after = packAfter('open', [false, [['payroll', 'payroll', 'a', '0102030405060708']], [0], [1]]);

  harness.sent(user, 'open', 0, makeBatch({ properties: [[[Property.after, after]]] }));
  expect(harness.machine.topics.named('open')?.queues[0]?.nextOffset).toBe(isStored ? 1 : 0);
});

describe('a wildcard does not undo a denial of Sub', () => {
  const SENDER = ['All Topic:*', 'Deny Sub Topic:payroll'];

  test('for replies', async () => {
    const { broker, ask } = await start(SENDER);
    const pull = { ...PULL, topic: 'payroll-replies', offset: 0 };
    expect(await ask(Op.pull, pull)).toBe(REFUSED);

    broker.put('u', [...SENDER, 'Sub Topic:payroll-replies']);
    expect(await ask(Op.pull, pull)).toMatchObject({ batches: [] });
  });

  test('for transactions', async () => {
    const { broker, harness, admin, user, ask } = await start(SENDER);
    const { halfMessages } = harness.machine.transactions;
    harness.sent(admin, 'payroll', 0, makeBatch({ producerId: 7, half: 'p' }));
    const [half] = halfMessages.all();

    expect(await ask(Op.transactionGet, { ...half })).toBe(REFUSED);
    harness.sent(user, 'payroll', 0, makeBatch({ producerId: 8, half: 'p' }));
    expect(halfMessages.size).toBe(1);

    broker.put('u', ['Deny All Topic:*', 'Pub Topic:pay*']);
    expect(await ask(Op.transactionGet, { ...half })).toMatchObject({ topic: 'payroll' });

    broker.put('u', [...SENDER, 'Pub Topic:payroll']);
    harness.sent(user, 'payroll', 0, makeBatch({ producerId: 8, half: 'p' }));
    expect(halfMessages.size).toBe(2);
  });
});
