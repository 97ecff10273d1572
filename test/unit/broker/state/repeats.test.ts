import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import type { UserRecord } from '../../../../src/protocol/access/user.ts';
import { OPERATIONS, Op, type RequestOp, type Requests, type Responses } from '../../../../src/protocol/operations.ts';
import type { RequestKey } from '../../../../src/protocol/request-key.ts';
import { delayed } from '../../../tools/support/broker/timer-harness.ts';
import { BrokerHarness, makeBatch } from '../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../tools/support/fake-session.ts';
import { REQUESTS } from '../../../tools/support/protocol/samples.ts';
import { newTopic } from '../../../tools/support/topic-requests.ts';
import { userOf } from '../../../tools/support/users.ts';

/** A request that changes state, followed by another client's change to the same state. */
interface Change<O extends RequestOp> {
  prepare?(broker: BrokerHarness, session: FakeSession): Promise<void> | void;
  request(broker: BrokerHarness): Requests[O];
  /** Another client, between the first attempt and the second. */
  meanwhile(broker: BrokerHarness, session: FakeSession): Promise<void> | void;
  /** Expected fields of the first attempt's response; default {}. */
  readonly says?: Partial<Responses[O]>;
}

/**
 * How each operation behaves when it is repeated: it only reads, it is safe to repeat, or its response is remembered.
 * Each operation is listed here, and is tested as its kind demands.
 */
type Kind<O extends RequestOp> = 'reads' | 'repeatable' | Change<O>;

const LIMITS = { each: false, bytesPerSecond: 1, messagesPerSecond: -1, connections: -1, topics: -1 } as const;
const QUOTA = { kind: 'client', name: 'c', ...LIMITS } as const;
const RETENTION = { name: 'T', retentionMs: 1_000_000_000, maxBytes: 1 << 20 };
const PLACES = [{ brokerName: 'broker-a', queues: 1 }];
const RECORD = {
  topic: 'U',
  topicId: 77,
  perm: 6,
  messageType: 'normal',
  placement: PLACES,
  replication: 2,
  deleted: false,
} as const;
const POP = {
  group: 'g',
  topic: 'T',
  queueId: 0,
  maxMessages: 4,
  maxBytes: 1 << 20,
  waitMs: 0,
  from: 'first',
  maxAttempts: 9,
} as const;
const ID_HIGH = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);

const popped = { ...POP, invisibleMs: 10_000, ordered: false, tagHashes: [] };
const offset = (at: number) => ({
  group: 'g',
  member: '',
  epoch: 0,
  offsets: [{ topic: 'T', queueId: 0, offset: at }],
});
const userChange = (more: Partial<UserRecord>) => ({ user: userOf('billing', more), kept: [], keptFrom: '' });
const reset = (at: number) => ({ group: 'g', topic: 'T', queueId: 0, offset: at });
const messages = (broker: BrokerHarness, session: FakeSession): void =>
  void broker.sent(session, 'T', 0, makeBatch({ count: 4 }));

/** The index of the newest delivery to a pop. */
function checkpointOf({ machine }: BrokerHarness): number {
  return Math.max(...machine.pop.all().flatMap(({ checkpoints }) => [...checkpoints.keys()]));
}
const receiptOf = (broker: BrokerHarness) => ({ queueId: 0, checkpoint: checkpointOf(broker), offset: 0 });
async function popAll(broker: BrokerHarness, session: FakeSession): Promise<void> {
  messages(broker, session);
  await asked(broker, session, Op.pop, popped);
}
const popAgain = async (broker: BrokerHarness, session: FakeSession): Promise<void> => {
  broker.replica.passTime(20_000);
  await asked(broker, session, Op.pop, popped);
};
/** A member that owns the queues of T. */
const MEMBER = { group: 'g', member: 'm' };
const epochOf = ({ machine }: BrokerHarness): number =>
  machine.groups.named('g')?.owned.values().next().value?.ownerEpoch ?? 0;
const leave = async (broker: BrokerHarness, session: FakeSession): Promise<void> =>
  void (await asked(broker, session, Op.groupLeave, MEMBER));
const joined = (broker: BrokerHarness, session: FakeSession): void => {
  messages(broker, session);
  broker.join(session, 'g', 'm');
};

const resume = async (broker: BrokerHarness, session: FakeSession): Promise<void> =>
  void (await asked(broker, session, Op.groupResume, { group: 'g' }));
const LIMIT = { topic: 'T', messages: 0, perMs: 1, concurrency: 5, part: 0, parts: 1 };
const SCHEDULE = { topic: 'T', name: 's' };
const DAILY = {
  ...SCHEDULE,
  timing: { everyMs: 86_400_000, missed: 'once' },
  message: { bodyBase64: '', keys: [], properties: [] },
} as const;
const setSchedule = async (broker: BrokerHarness, session: FakeSession): Promise<void> =>
  void (await asked(broker, session, Op.scheduleSet, DAILY));
const removeSchedule = async (broker: BrokerHarness, session: FakeSession): Promise<void> =>
  void (await asked(broker, session, Op.scheduleRemove, { ...SCHEDULE, isMoved: false }));
const pauseSchedule = async (broker: BrokerHarness, session: FakeSession): Promise<void> =>
  void (await asked(broker, session, Op.schedulePause, SCHEDULE));

const KINDS: { readonly [O in RequestOp]: Kind<O> } = {
  [Op.hello]: 'reads',
  [Op.authenticate]: 'reads',
  [Op.relay]: 'reads',
  [Op.ping]: 'reads',
  [Op.route]: 'reads',
  // The producer's sequence number identifies a batch that is sent again.
  [Op.send]: 'repeatable',
  [Op.sendDeduplicated]: 'repeatable',
  [Op.dedupKeyGet]: 'reads',
  [Op.dedupKeyNewest]: 'reads',
  [Op.sendUnique]: 'repeatable',
  [Op.sendJobs]: 'repeatable',
  [Op.sendReplacing]: 'repeatable',
  [Op.sendRetries]: 'repeatable',
  [Op.deadLetterRemove]: 'repeatable',
  [Op.jobState]: 'reads',
  [Op.jobRemove]: 'repeatable',
  [Op.jobQueueRegister]: 'repeatable',
  [Op.jobQueueList]: 'reads',
  [Op.jobHistory]: 'reads',
  [Op.jobEvents]: 'reads',
  [Op.jobQueueHealth]: 'reads',
  [Op.jobNote]: 'reads',
  [Op.jobOutcomes]: 'reads',
  [Op.jobQueueMark]: 'repeatable',
  [Op.jobList]: 'reads',
  [Op.jobCount]: 'reads',
  [Op.jobUrgentCheck]: 'reads',
  [Op.jobRetriesRun]: 'repeatable',
  [Op.jobRemoveAll]: 'repeatable',
  [Op.jobRemoveListed]: 'repeatable',
  [Op.jobRemoveFinished]: 'repeatable',
  [Op.jobRevokeAll]: 'repeatable',
  [Op.jobsStopped]: 'reads',
  [Op.jobRun]: {
    prepare: (broker, session) =>
      void broker.sent(session, 'T', 0, delayed({ delayMs: 60_000 }, { idHigh: ID_HIGH, idLow: 7 })),
    request: () => ({ id: '01020304050607080000000000000007', topic: 'T', group: 'g' }),
    meanwhile: popAgain,
    says: { isStarted: true },
  },
  [Op.pull]: 'reads',
  [Op.offsetFetch]: 'reads',
  // A member that joins again stays the same member and gets its current assignment.
  [Op.groupJoin]: 'repeatable',
  [Op.groupHeartbeat]: 'reads',
  [Op.groupLeave]: 'repeatable',
  [Op.groupIsolate]: 'repeatable',
  [Op.groupMembers]: 'reads',
  [Op.groupSkip]: 'reads',
  [Op.groupLock]: 'repeatable',
  [Op.groupUnlock]: 'repeatable',
  [Op.queueRange]: 'reads',
  [Op.topicList]: 'reads',
  [Op.topicSeal]: 'repeatable',
  [Op.groupEndWait]: 'repeatable',
  [Op.topicUnordered]: 'reads',
  [Op.groupExpired]: 'reads',
  [Op.groupList]: 'reads',
  [Op.groupDescribe]: 'reads',
  [Op.messageGet]: 'reads',
  [Op.clusterStatus]: 'reads',
  [Op.raftStatus]: 'reads',
  [Op.history]: 'reads',
  [Op.diagnose]: 'reads',
  [Op.groupHandlerError]: 'reads',
  [Op.delayCount]: 'reads',
  [Op.raftTransfer]: 'reads',
  [Op.groupGiveUp]: 'repeatable',
  [Op.routeDrop]: 'reads',
  [Op.verifyChain]: 'reads',
  // A member that is there, or is gone, is the answer.
  [Op.raftAdd]: 'reads',
  [Op.raftRemove]: 'reads',
  [Op.featureLevelRaise]: 'repeatable',
  [Op.delayList]: 'reads',
  [Op.deadLetterMarks]: 'reads',
  // The first outcome of a transaction is part of the state.
  [Op.transactionEnd]: 'repeatable',
  [Op.producerHeartbeat]: 'reads',
  [Op.transactionOutcomes]: 'repeatable',
  [Op.transactionJoin]: 'repeatable',
  [Op.transactionPass]: 'repeatable',
  [Op.transactionGet]: 'reads',
  [Op.transactionList]: 'reads',
  [Op.messageQuery]: 'reads',
  [Op.keyTopics]: 'reads',
  [Op.topicReadable]: 'reads',
  [Op.groupLag]: 'reads',
  [Op.popEnd]: 'reads',
  [Op.popHeartbeat]: 'reads',
  // The receipts stay the same.
  [Op.popRenew]: 'repeatable',
  [Op.groupControls]: 'reads',
  [Op.groupKeys]: 'reads',
  [Op.moveStatus]: 'reads',
  [Op.moveArm]: 'repeatable',
  [Op.moveSettle]: 'repeatable',
  [Op.moveKeyQueue]: 'reads',
  [Op.moveExpect]: 'repeatable',
  [Op.moveJobsOut]: 'repeatable',
  [Op.moveJobsIn]: 'repeatable',
  [Op.moveKeysOut]: 'repeatable',
  [Op.moveKeysIn]: 'repeatable',
  [Op.scheduleList]: 'reads',
  [Op.quotaList]: 'reads',
  [Op.retentionList]: 'reads',
  [Op.userList]: 'reads',
  [Op.archiveSync]: 'reads',
  [Op.siteStanding]: 'reads',
  // A group that is not held is the answer.
  [Op.clusterResume]: 'reads',

  [Op.offsetCommit]: {
    prepare: messages,
    request: () => offset(3),
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.groupResetOffset, reset(1))),
    says: { errors: [0] },
  },
  [Op.groupRelease]: {
    prepare: joined,
    request: (broker) => ({ ...MEMBER, queues: [{ topic: 'T', queueId: 0, epoch: epochOf(broker), offset: 2 }] }),
    meanwhile: leave,
  },
  [Op.sendBack]: {
    prepare: joined,
    request: (broker) => {
      const place = { ...MEMBER, topic: 'T', queueId: 0, epoch: epochOf(broker), maxReconsumeTimes: 16 };
      return { ...place, messages: [0, 99].map((at) => ({ offset: at, delayLevel: 0, delayMs: 0, attempts: 1 })) };
    },
    meanwhile: leave,
    says: { errors: [0, 15] },
  },
  [Op.topicPut]: {
    prepare: async (broker, session) => void (await asked(broker, session, Op.topicPut, { ...RECORD, version: 1 })),
    request: () => ({ ...RECORD, version: 2, perm: 4, known: true }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.topicPut, { ...RECORD, version: 3, known: true })),
    says: { replication: 2 },
  },
  [Op.groupResetOffset]: {
    prepare: async (broker, session) => {
      messages(broker, session);
      await asked(broker, session, Op.offsetCommit, offset(2));
    },
    request: () => reset(1),
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.offsetCommit, offset(4))),
    says: { previous: 2 },
  },
  [Op.groupDelete]: {
    prepare: async (broker, session) => {
      messages(broker, session);
      await asked(broker, session, Op.offsetCommit, offset(2));
    },
    request: () => ({ group: 'g', deadLetters: false }),
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.offsetCommit, offset(4))),
  },
  [Op.userPut]: {
    request: () => userChange({ version: 1 }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.userPut, userChange({ version: 2, enabled: false }))),
  },
  [Op.groupMark]: {
    request: () => ({ mark: 'drained', forced: false }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.groupMark, { mark: 'open', forced: false })),
  },
  [Op.delayCancel]: {
    prepare: (broker, session) =>
      void broker.sent(session, 'T', 0, delayed({ delayMs: 5_000 }, { idHigh: ID_HIGH, idLow: 7 })),
    request: () => ({ id: '01020304050607080000000000000007', topic: 'T' }),
    meanwhile: async (broker) => {
      broker.replica.passTime(10_000);
      broker.clock.advance(10_000);
      await settled(broker);
    },
  },
  [Op.deadLetterMark]: {
    prepare: async (broker, session) => {
      joined(broker, session);
      const dead = { offset: 0, delayLevel: -1, delayMs: 0, attempts: 1 };
      const place = { ...MEMBER, topic: 'T', queueId: 0, epoch: epochOf(broker), maxReconsumeTimes: 16 };
      await asked(broker, session, Op.sendBack, { ...place, messages: [dead] });
    },
    request: () => ({ group: 'g', offsets: [0] }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.deadLetterMark, { group: 'g', offsets: [0] })),
    says: { errors: [0] },
  },
  [Op.pop]: {
    prepare: messages,
    // After its wait, the answer would also tell whether further messages wait, which changes meanwhile.
    request: () => ({ ...popped, waitMs: 1_000 }),
    meanwhile: messages,
    says: { baseOffset: 0, count: 4, attempts: 0 },
  },
  [Op.popAck]: {
    prepare: popAll,
    request: (broker) => ({ group: 'g', topic: 'T', receipts: [receiptOf(broker)] }),
    meanwhile: popAgain,
    says: { errors: [0] },
  },
  [Op.popBackOff]: {
    prepare: popAll,
    request: (broker) => ({ group: 'g', topic: 'T', ...receiptOf(broker), forMs: 1 }),
    meanwhile: popAgain,
  },
  [Op.popRelease]: {
    prepare: popAll,
    request: (broker) => ({
      group: 'g',
      topic: 'T',
      member: 'c',
      reasons: ['down'],
      jobs: [{ ...receiptOf(broker), as: 'failed', invisibleMs: 1, reason: 0 }],
    }),
    meanwhile: popAgain,
    says: { errors: [0] },
  },
  [Op.popNotes]: {
    prepare: popAll,
    request: (broker) => ({
      group: 'g',
      topic: 'T',
      kind: 'result',
      notes: [{ ...receiptOf(broker), id: '0'.repeat(32), json: '1' }],
    }),
    meanwhile: popAgain,
    says: { expired: [] },
  },
  [Op.popAckRanges]: {
    prepare: popAll,
    request: (broker) => ({ group: 'g', topic: 'T', ranges: [{ ...receiptOf(broker), count: 1 }], mayWait: true }),
    meanwhile: popAgain,
    says: { expired: [] },
  },
  [Op.popChange]: {
    prepare: popAll,
    request: (broker) => ({ ...receiptOf(broker), group: 'g', topic: 'T', invisibleMs: 5_000 }),
    meanwhile: popAgain,
  },
  [Op.popDeadLetter]: {
    prepare: popAll,
    request: (broker) => ({ ...receiptOf(broker), group: 'g', topic: 'T' }),
    meanwhile: popAgain,
  },
  [Op.groupSettingsSet]: {
    request: () => ({ group: 'g', settings: { maxAttempts: 3 } }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.groupSettingsSet, { group: 'g', settings: {} })),
  },
  [Op.groupPause]: { request: () => ({ group: 'g', forMs: 0 }), meanwhile: resume },
  [Op.groupBackOff]: { request: () => ({ group: 'g', forMs: 60_000 }), meanwhile: resume },
  [Op.groupResume]: {
    request: () => ({ group: 'g' }),
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.groupPause, { group: 'g', forMs: 0 })),
  },
  [Op.groupKeyLimit]: {
    prepare: async (broker, session) =>
      void (await asked(broker, session, Op.groupFair, { group: 'g', topic: 'T', parts: 1, isFair: true, perKey: {} })),
    request: () => ({ group: 'g', topic: 'T', orderingKey: 'k', isPaused: true }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.groupKeyLimit, {
        group: 'g',
        topic: 'T',
        orderingKey: 'k',
        isPaused: false,
      })),
  },
  [Op.groupFair]: {
    request: () => ({ group: 'g', topic: 'T', parts: 1, isFair: true, perKey: {} }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.groupFair, {
        group: 'g',
        topic: 'T',
        parts: 1,
        isFair: false,
        perKey: {},
      })),
  },
  [Op.groupFairLimit]: {
    request: () => ({ group: 'g', limit: { ...LIMIT, perKey: { concurrency: 1, messages: 0, perMs: 1_000 } } }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.groupLimit, { group: 'g', limit: LIMIT })),
  },
  [Op.groupLimit]: {
    request: () => ({ group: 'g', limit: LIMIT }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.groupLimit, { group: 'g', limit: { ...LIMIT, concurrency: 0 } })),
  },
  [Op.scheduleSet]: { request: () => DAILY, meanwhile: removeSchedule },
  [Op.schedulePause]: {
    prepare: setSchedule,
    request: () => SCHEDULE,
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.scheduleResume, SCHEDULE)),
  },
  [Op.scheduleResume]: { prepare: setSchedule, request: () => SCHEDULE, meanwhile: pauseSchedule },
  [Op.scheduleRun]: { prepare: setSchedule, request: () => SCHEDULE, meanwhile: pauseSchedule },
  [Op.scheduleStop]: {
    prepare: setSchedule,
    request: () => SCHEDULE,
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.scheduleSet, {
        ...DAILY,
        moved: { isPaused: false, lastDueMs: 0, nextDueMs: 0, waitingRuns: 0 },
      })),
  },
  [Op.scheduleRemove]: {
    prepare: setSchedule,
    request: () => ({ ...SCHEDULE, isMoved: false }),
    meanwhile: setSchedule,
  },
  [Op.importRecord]: 'repeatable',
  [Op.quotaSet]: {
    request: () => QUOTA,
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.quotaRemove, QUOTA)),
  },
  [Op.quotaRemove]: {
    prepare: async (broker, session) => void (await asked(broker, session, Op.quotaSet, QUOTA)),
    request: () => ({ kind: 'client', name: 'c' }),
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.quotaSet, QUOTA)),
  },
  [Op.retentionSet]: {
    request: () => RETENTION,
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.retentionRemove, { name: 'T' })),
  },
  [Op.backlogPolicyList]: 'reads',
  [Op.dropList]: 'reads',
  [Op.backlogPolicySet]: {
    request: () => ({ topic: 'T', policy: 'drop' }),
    meanwhile: async (broker, session) =>
      void (await asked(broker, session, Op.backlogPolicySet, { topic: 'T', policy: 'keep' })),
  },
  [Op.dropsClear]: { request: () => ({ group: 'g' }), meanwhile: popAll },
  [Op.deadLettersPurge]: { request: () => ({ group: 'g' }), meanwhile: popAll },
  [Op.groupForget]: {
    prepare: async (broker, session) => void (await asked(broker, session, Op.groupResetOffset, reset(0))),
    request: () => ({ group: 'g', topic: 'T' }),
    says: { offsets: 1 },
    meanwhile: popAll,
  },
  [Op.retentionRemove]: {
    prepare: async (broker, session) => void (await asked(broker, session, Op.retentionSet, RETENTION)),
    request: () => ({ name: 'T' }),
    meanwhile: async (broker, session) => void (await asked(broker, session, Op.retentionSet, RETENTION)),
  },
};

const TURNS = 50;

/** Runs several turns, because applied entries may propose further ones. */
async function settled(broker: BrokerHarness): Promise<void> {
  for (let turn = 0; turn < TURNS; turn++) {
    broker.clock.advance(0);
    broker.replica.settle();
    await Promise.resolve();
  }
}

async function answerOf(broker: BrokerHarness, session: FakeSession, requestId: number): Promise<unknown> {
  // Offset commits are gathered for a moment.
  broker.clock.advance(200);
  await settled(broker);
  return session.answers.get(requestId);
}

function asked<O extends RequestOp>(
  broker: BrokerHarness,
  session: FakeSession,
  op: O,
  body: Requests[O],
  key?: RequestKey,
): Promise<unknown> {
  return answerOf(broker, session, broker.request(session, op, body, undefined, key));
}

async function ready(): Promise<BrokerHarness> {
  const broker = new BrokerHarness(
    {},
    undefined,
    {},
    { featureLevel: { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true } },
  );
  broker.replica.leadReady();
  await settled(broker);
  await asked(broker, broker.session(), Op.topicPut, newTopic(broker, 'T'));
  return broker;
}

const KEY: RequestKey = { client: 2 ** 52 + 1, number: 5, open: 5 };
const all = Object.values(Op).filter((op): op is RequestOp => op > 1 && op !== Op.sendAcks);
const changes = all.filter((op) => typeof KINDS[op] === 'object');
const nameOf = (op: number): string => Object.entries(Op).find(([, number]) => number === op)?.[0] ?? '';

describe('a request that is asked again after its answer was lost', () => {
  test('every operation is called what it is, and those that change something carry a key', () => {
    expect(all.filter((op) => KINDS[op] === undefined).map(nameOf)).toEqual([]);
    expect(
      new Set(
        Object.values(OPERATIONS)
          .filter(({ isRemembered }) => isRemembered)
          .map(({ number }) => nameOf(number)),
      ),
    ).toEqual(new Set(changes.map(nameOf)));
  });

  test.each(all.filter((op) => KINDS[op] === 'reads').map((op) => [nameOf(op), op] as const))(
    '%s proposes nothing',
    async (_name, op) => {
      if (op === Op.hello) return;
      const broker = await ready();
      const session = broker.session();
      const entries = broker.replica.positions.length;
      await asked(broker, session, op, REQUESTS[op] as never);
      expect(broker.replica.positions.length).toBe(entries);
    },
  );

  test.each(changes.map((op) => [nameOf(op), op] as const))(
    '%s: a new leader gives the answer of the first attempt',
    async (_name, op) => {
      const { prepare, request, meanwhile, says = {} } = KINDS[op] as Change<RequestOp>;
      const broker = await ready();
      const [first, other] = [broker.session(), broker.session()];
      await prepare?.(broker, other);
      const body = request(broker);
      const said = await asked(broker, first, op, body as never, KEY);
      expect(said).toMatchObject(says);
      await meanwhile(broker, other);
      broker.broker.closed(first);
      broker.replica.follow(broker.replica.role().term + 1);
      // A replica that was restored from a snapshot must give the same response.
      expect(broker.machine.restore(broker.machine.snapshot())).toBe(true);
      broker.replica.leadReady();
      await settled(broker);
      const entries = broker.replica.positions.length;
      expect(await asked(broker, broker.session(), op, body as never, KEY)).toEqual(said);
      expect(broker.replica.positions.length).toBe(entries);
      // The client's next request confirms that this one is complete.
      await asked(
        broker,
        broker.session(),
        Op.quotaRemove,
        { kind: 'client', name: 'x' },
        { ...KEY, number: 6, open: 6 },
      );
      expect(broker.machine.answers.find(KEY)).toBeNull();
    },
  );

  test.each(changes.map((op) => [nameOf(op), op] as const))(
    '%s: two attempts on their way are one',
    async (_name, op) => {
      const { prepare, request, says = {} } = KINDS[op] as Change<RequestOp>;
      const broker = await ready();
      const [first, second, other] = [broker.session(), broker.session(), broker.session()];
      await prepare?.(broker, other);
      const body = request(broker) as never;
      const one = broker.request(first, op, body, undefined, KEY);
      const two = broker.request(second, op, body, undefined, KEY);
      const answer = await answerOf(broker, second, two);
      expect(answer).toMatchObject(says);
      // The latest attempt of a pop gets the messages; the first one gets an empty response.
      if (op === Op.pop) expect(first.answers.get(one)).toMatchObject({ count: 0 });
      else expect(first.answers.get(one)).toEqual(answer);
    },
  );
});
