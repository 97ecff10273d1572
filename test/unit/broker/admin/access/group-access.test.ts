import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { packAfter } from '../../../../../src/protocol/after-list.ts';
import { Op, type RequestOp, type Responses } from '../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { Batch, Codec, writeBatchChecksum } from '../../../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { SecuredBroker } from '../../../../tools/support/broker/secured.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { REQUESTS } from '../../../../tools/support/protocol/samples.ts';
import { deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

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
async function start(entries: readonly string[], failedIn: readonly string[] = [], batch = makeBatch()) {
  const broker = new SecuredBroker();
  const { harness } = broker;
  const admin = harness.session('admin');
  broker.put('u', entries);
  const user = harness.session('u');

  const ask = async <O extends RequestOp>(
    op: O,
    fields: object,
    session = user,
    raw?: Uint8Array,
  ): Promise<Responses[O]> => {
    const requestId = harness.request(session, op, { ...REQUESTS[op], ...fields }, raw);
    for (let turn = 0; turn < TURNS && !session.answers.has(requestId); turn++) {
      harness.replica.settle();
      await new Promise(setImmediate);
    }
    expect(session.answers.has(requestId)).toBe(true);
    return session.answers.get(requestId) as Responses[O];
  };

  for (const topic of ['open', 'payroll', 'payroll-replies']) harness.ask(admin, Op.topicPut, newTopic(harness, topic));
  for (const topic of failedIn) {
    harness.sent(admin, topic, 0, batch);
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

  test('only the allowed one can be marked as retried', async () => {
    const { harness, user, ask } = await start([...ANALYST, 'All Group:g'], ['open', 'payroll']);
    const retry = (offset: number, op: RequestOp = Op.sendRetries) => {
      const copy = makeBatch({
        properties: [
          [
            [Property.onlyGroup, 'g'],
            [Property.retriedLetter, String(offset)],
          ],
        ],
      });
      return ask(op, { parts: [{ topic: 'open', queueId: 0, sizeBytes: copy.length }] }, user, copy);
    };

    expect(await retry(1)).toBe(REFUSED);
    await retry(1, Op.sendJobs);
    await retry(0);
    expect(harness.machine.retries.marks('g', 0, 2).map(({ offset }) => offset)).toEqual([0]);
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

  test('the denied one no longer prevents a purge when it is a gap behind an older letter', async () => {
    const { harness, admin, ask } = await start([...ANALYST, 'All Group:g'], ['open', 'payroll']);
    harness.machine.groups.named('g')?.offsets.clear();
    expect(await ask(Op.deadLettersPurge, { group: 'g' })).toBe(REFUSED);

    await ask(Op.deadLetterMark, { group: 'g', offsets: [1] }, admin);
    const topicId = harness.machine.topics.named(LETTERS.topic)?.id ?? 0;
    const thin = encodeCommand({ type: 'thin', topicId, queueId: 0, to: 2, wantedFrom: 2, cause: 'age' });
    harness.replica.propose(EntryType.command, 0, 0, 0, thin);
    harness.replica.settle();
    expect(await ask(Op.deadLettersPurge, { group: 'g' })).toEqual({ messages: 1 });
  });
});

test('a dead letter whose batch cannot be decompressed, and so is sent whole, needs Sub on its topic', async () => {
  const malformed = makeBatch({ count: 3 });
  malformed[Batch.codec] = Codec.zstd;
  writeBatchChecksum(malformed);
  const { admin, ask } = await start([...ANALYST, 'All Group:g'], ['payroll'], malformed);

  expect(await ask(Op.pull, { ...PULL, offset: 0 }, admin)).toMatchObject({ batches: [{}] });
  expect(await ask(Op.pull, { ...PULL, offset: 0 })).toBe(REFUSED);
  expect(await ask(Op.messageGet, { ...LETTERS, id: '', offset: 0 })).toBe(REFUSED);
  expect(await ask(Op.pop, { ...LETTERS, group: 'mine' })).toBe(REFUSED);
});

test('a member of a shared group settles the retries of its own topic, and no others', async () => {
  const { harness, admin, ask } = await start([...ANALYST, 'All Group:g']);
  const topics = ['open', 'payroll'];
  const member = { group: 'g', member: 'm', queueId: 0 };
  const { epoch } = await ask(Op.groupJoin, { ...member, topics, retries: true }, admin);
  const messages = (offset: number) => [{ offset, delayLevel: 0, delayMs: 1, attempts: 1 }];
  for (const topic of topics) {
    harness.sent(admin, topic, 0, makeBatch());
    expect(await ask(Op.sendBack, { ...member, topic, epoch, messages: messages(0) }, admin)).toEqual({ errors: [0] });
    harness.replica.passTime(1_000);
    harness.clock.advance(1_000);
    await new Promise(setImmediate);
    harness.replica.settle();
  }

  const topic = '%RETRY%g';
  const assignment = await ask(Op.groupJoin, { ...member, topics, retries: true }, admin);
  const owner = { ...member, topic, epoch: assignment.queues.find((queue) => queue.topic === topic)?.epoch };
  const upTo = (offset: number) => [{ ...owner, offset }];
  expect(harness.machine.topics.named(topic)?.queues[0]?.nextOffset).toBe(2);

  expect(await ask(Op.sendBack, { ...owner, messages: messages(1) })).toBe(REFUSED);
  expect(await ask(Op.groupRelease, { ...member, queues: upTo(2) })).toBe(REFUSED);
  for (const offset of [2, 3]) expect(await ask(Op.offsetCommit, { ...owner, offsets: upTo(offset) })).toBe(REFUSED);
  expect(await ask(Op.sendBack, { ...owner, messages: messages(0) })).toEqual({ errors: [0] });
  expect(await ask(Op.groupRelease, { ...member, queues: upTo(1) })).toEqual({});
});

test("a wildcard does not take the name of a denied queue's group where that reads nothing", async () => {
  const { ask } = await start(ANALYST);

  for (const op of [Op.groupPause, Op.groupSettingsSet, Op.groupDelete])
    expect(await ask(op, { group: 'payroll' })).toBe(REFUSED);
  expect(await ask(Op.groupJoin, { group: 'payroll', topics: ['open'] })).toBe(REFUSED);
  expect(await ask(Op.groupPause, { group: 'open' })).toMatchObject({ isKnown: false });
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
    ['a wildcard and another of its topics', ANALYST, ['open', 'payroll'], [false, false]],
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

  test.each([
    ['Pub', [], false],
    ['Create,Delete', [], false],
    ['Pub', ['Sub Group:g'], true],
    ['Sub', [], true],
  ])('with %s on that topic and %j, a user acts as one of its consumers: %s', async (actions, more, isAllowed) => {
    const entries = [`${actions} Topic:payroll`, 'Sub Topic:open', 'Sub Group:*', ...more];
    const { admin, ask } = await start(entries);
    await ask(Op.groupJoin, { topics: ['payroll'], retries: true }, admin);

    const requests: [RequestOp, object][] = [
      [Op.groupJoin, { member: 'other', topics: ['open'], retries: true }],
      [Op.groupHeartbeat, {}],
      [Op.groupRelease, { queues: [] }],
      [Op.groupUnlock, {}],
      [Op.groupBackOff, {}],
      [Op.groupLeave, {}],
    ];
    for (const [op, fields] of requests) expect((await ask(op, fields)) !== REFUSED, `${op}`).toBe(isAllowed);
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
