import { describe, expect, test } from 'vitest';
import { OFFSET_ACTIONS } from '../../../../../src/protocol/operations/offsets.ts';
import {
  isSend,
  OPERATIONS,
  Op,
  type OperationName,
  type RequestOp,
  type Requests,
} from '../../../../../src/protocol/operations.ts';
import { SecuredBroker } from '../../../../tools/support/broker/secured.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';
import { REQUESTS } from '../../../../tools/support/protocol/samples.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

/**
 * Sets of permissions that suffice for the sample request of each operation; every permission of a set is needed.
 * - `gateway`: the request is answered before or without a login
 * - `login`: any user
 * - `super`: a super user
 * An operation that is missing here does not compile.
 */
type Right = 'gateway' | 'login' | 'super' | readonly (readonly string[])[];
const SUB_BOTH = [['Sub Topic:t', 'Sub Group:g']];
const SEE_GROUP = [['Sub Group:g'], ['Get Group:g']];
const RIGHTS: { readonly [K in OperationName]: Right } = {
  hello: 'gateway',
  authenticate: 'gateway',
  relay: 'gateway',
  ping: 'login',
  route: 'login',
  siteStanding: 'login',
  send: [['Pub Topic:t']],
  sendDeduplicated: [['Pub Topic:t']],
  dedupKeyNewest: [['Pub Topic:t'], ['Sub Topic:t']],
  dedupKeyGet: [['Pub Topic:t'], ['Sub Topic:t']],
  sendUnique: [['Pub Topic:t']],
  sendJobs: [['Pub Topic:t']],
  sendReplacing: [['Pub Topic:t']],
  sendRetries: [['Pub Topic:t']],
  jobState: [['Pub Topic:t'], ['Sub Topic:t']],
  jobRemove: [['Pub Topic:t', 'Sub Group:g']],
  jobQueueRegister: [
    ['Pub Topic:t', 'Sub Group:g'],
    ['Sub Topic:t', 'Sub Group:g'],
    ['Create Topic:t', 'Create Group:g'],
  ],
  jobQueueList: 'login',
  jobQueueHealth: 'login',
  jobNote: [['Sub Topic:t']],
  jobOutcomes: [['Sub Topic:t']],
  jobQueueMark: [['Pub Topic:t'], ['Sub Topic:t'], ['Update Topic:t']],
  jobList: [
    ['Sub Topic:t', 'Sub Group:g'],
    ['Sub Topic:t', 'Get Group:g'],
  ],
  jobHistory: [
    ['Sub Topic:t', 'Sub Group:g'],
    ['Sub Topic:t', 'Get Group:g'],
  ],
  jobEvents: [
    ['Sub Topic:t', 'Sub Group:g'],
    ['Sub Topic:t', 'Get Group:g'],
  ],
  jobCount: ['Pub', 'Sub', 'Get'].flatMap((action) =>
    ['Sub', 'Get'].map((own) => [`${action} Topic:t`, `${own} Group:g`]),
  ),
  jobRun: [['Pub Topic:t', 'Sub Group:g']],
  jobUrgentCheck: [['Pub Topic:t', 'Sub Group:g']],
  jobRetriesRun: [['Pub Topic:t', 'Sub Group:g']],
  jobRemoveAll: [['Pub Topic:t', 'Sub Group:g']],
  jobRemoveListed: [['Pub Topic:t', 'Sub Group:g']],
  jobRemoveFinished: [['Pub Topic:t', 'Sub Group:g']],
  jobRevokeAll: [['Pub Topic:t', 'Sub Group:g']],
  jobsStopped: SUB_BOTH,
  pull: SUB_BOTH,
  offsetCommit: OFFSET_ACTIONS.map((action) => ['Sub Group:g', `${action} Topic:t`]),
  offsetFetch: [['Sub Group:g']],
  groupJoin: SUB_BOTH,
  groupHeartbeat: [['Sub Group:g']],
  groupRelease: [['Sub Group:g']],
  groupMembers: [['Sub Group:g'], ['Get Group:g']],
  groupLock: SUB_BOTH,
  groupUnlock: [['Sub Group:g']],
  groupIsolate: SUB_BOTH,
  groupLeave: [['Sub Group:g']],
  queueRange: [['Sub Topic:t'], ['Get Topic:t']],
  topicList: 'login',
  topicReadable: 'login',
  topicSeal: [['Update Topic:t']],
  groupEndWait: [['Update Group:g']],
  topicUnordered: [['Pub Topic:t'], ['Sub Topic:t']],
  groupExpired: [['Sub Topic:t', 'Sub Group:g']],
  // The sample is a topic that does not exist yet.
  topicPut: [['Create Topic:t']],
  groupList: 'login',
  groupDescribe: SEE_GROUP,
  groupLag: SEE_GROUP,
  groupSkip: OFFSET_ACTIONS.map((action) => ['Update Group:g', `${action} Topic:t`]),
  groupResetOffset: OFFSET_ACTIONS.map((action) => ['Update Group:g', `${action} Topic:t`]),
  groupDelete: [['Delete Group:g']],
  messageGet: [['Sub Topic:t']],
  messageQuery: [['Sub Topic:t']],
  keyTopics: 'login',
  clusterStatus: 'login',
  raftStatus: [['Get Cluster:*']],
  history: 'login',
  diagnose: 'login',
  groupHandlerError: [['Sub Topic:t', 'Sub Group:g']],
  delayCount: ['Pub', 'Sub', 'Create', 'Update', 'Delete', 'Get', 'List'].map((action) => [`${action} Topic:t`]),
  raftTransfer: [['Update Cluster:*']],
  raftAdd: [['Update Cluster:*']],
  raftRemove: [['Update Cluster:*']],
  verifyChain: [['Update Cluster:*']],
  groupMark: [['Update Cluster:*']],
  groupGiveUp: [['Update Cluster:*']],
  routeDrop: [['Update Cluster:*']],
  archiveSync: [['Update Cluster:*']],
  clusterResume: [['Update Cluster:*']],
  featureLevelRaise: [['Update Cluster:*']],
  delayCancel: [['Pub Topic:t']],
  delayList: [['Get Cluster:*']],
  transactionEnd: [['Pub Topic:t']],
  transactionOutcomes: [['Pub Topic:t']],
  transactionJoin: [['Pub Topic:t']],
  transactionPass: [['Pub Topic:t']],
  transactionGet: [['Pub Topic:t']],
  transactionList: 'login',
  producerHeartbeat: 'login',
  sendBack: SUB_BOTH,
  deadLetterMark: [['Sub Group:g']],
  deadLetterRemove: [['Sub Group:g']],
  deadLetterMarks: SEE_GROUP,
  pop: SUB_BOTH,
  popAck: SUB_BOTH,
  popAckRanges: SUB_BOTH,
  popChange: SUB_BOTH,
  popBackOff: SUB_BOTH,
  popRelease: SUB_BOTH,
  popNotes: SUB_BOTH,
  popDeadLetter: SUB_BOTH,
  popEnd: SUB_BOTH,
  popRenew: SUB_BOTH,
  popHeartbeat: [['Sub Group:g']],
  groupSettingsSet: [['Update Group:g']],
  groupPause: [['Update Group:g']],
  groupResume: [['Update Group:g']],
  groupBackOff: [['Sub Group:g']],
  groupLimit: [['Update Group:g']],
  groupFairLimit: [['Update Group:g']],
  groupKeyLimit: [['Update Group:g']],
  groupFair: [['Update Group:g']],
  groupKeys: [...SEE_GROUP, ['Update Group:g']].map((ofGroup) => ['Sub Topic:t', ...ofGroup]),
  groupControls: [...SEE_GROUP, ['Update Group:g']],
  scheduleSet: [['Pub Topic:t']],
  schedulePause: [['Pub Topic:t']],
  scheduleResume: [['Pub Topic:t']],
  scheduleRun: [['Pub Topic:t']],
  scheduleStop: [['Pub Topic:t']],
  scheduleRemove: [['Pub Topic:t']],
  moveStatus: [['Update Topic:t']],
  moveArm: [['Update Topic:t']],
  moveSettle: [['Update Topic:t']],
  moveKeyQueue: [['Pub Topic:t']],
  moveExpect: [['Update Topic:t']],
  moveJobsOut: [['Update Topic:t', 'Sub Topic:t']],
  moveJobsIn: [['Update Topic:t', 'Pub Topic:t']],
  moveKeysOut: [['Update Topic:t']],
  moveKeysIn: [['Update Topic:t', 'Pub Topic:t']],
  scheduleList: 'login',
  importRecord: [['Pub Topic:t']],
  quotaSet: [['Update Cluster:*']],
  quotaRemove: [['Update Cluster:*']],
  quotaList: [['Get Cluster:*']],
  retentionSet: [['Update Cluster:*']],
  retentionRemove: [['Update Cluster:*']],
  retentionList: [['Get Cluster:*']],
  backlogPolicySet: [['Update Cluster:*']],
  backlogPolicyList: [['Get Cluster:*']],
  dropList: 'login',
  dropsClear: [['Update Group:g']],
  groupForget: OFFSET_ACTIONS.map((action) => ['Delete Group:g', `${action} Topic:t`]),
  deadLettersPurge: [['Delete Group:g']],
  userPut: 'super',
  userList: 'super',
};

/** Fields with which a sample fits the broker. */
const SPECIAL: { readonly [K in OperationName]?: object } = {
  messageGet: { id: '' },
  topicPut: { version: 1, placement: [{ brokerName: 'broker-a', queues: 8 }] },
};
const TURNS = 50;

/** Asks a broker that has the topic t with one half message. @returns the response, or the code of the error */
async function ask(name: OperationName, user: string, entries: readonly string[] | null): Promise<unknown> {
  const broker = new SecuredBroker();
  const { harness } = broker;
  const admin = harness.session('admin');
  const { transaction, messageId } = storeHalf(broker, admin, name);
  if (entries !== null) broker.put(user, entries);
  const session = harness.session(user);
  const op = Op[name] as RequestOp;
  const stored =
    name === 'transactionOutcomes'
      ? { outcomes: [{ transaction, messageId, commit: true }] }
      : { transaction, messageId };
  const body = { ...REQUESTS[op], ...(SPECIAL[name] ?? (name.startsWith('transaction') ? stored : {})) };
  const requestId = harness.request(
    session,
    op,
    body as unknown as Requests[typeof op],
    isSend(op) ? Uint8Array.of(1, 2, 3) : undefined,
  );
  for (let turn = 0; turn < TURNS; turn++) {
    harness.clock.advance(turn === 0 ? 200 : 0);
    harness.replica.settle();
    await Promise.resolve();
  }
  return session.answers.get(requestId);
}

function storeHalf({ harness }: SecuredBroker, admin: FakeSession, name: OperationName) {
  const none = { transaction: 0, messageId: '' };
  if (name === 'topicPut') return none;
  harness.ask(admin, Op.topicPut, newTopic(harness, 't', { queues: 8 }));
  harness.sent(admin, 't', 0, makeBatch({ producerId: 7, half: 'p' }));
  const [half] = [...harness.machine.transactions.halfMessages.all()];
  if (half === undefined) throw new Error('the half message was not stored');
  return half;
}

const isRefused = (answer: unknown): boolean =>
  answer === 'NO_PERMISSION' || (Array.isArray(answer) && answer[0] === 13);
const names = Object.keys(OPERATIONS) as OperationName[];
const guarded = names.flatMap((name) => {
  const right = RIGHTS[name];
  return typeof right === 'string' ? [] : [[name, right] as const];
});
const named = (right: Right) => names.filter((name) => RIGHTS[name] === right).map((name) => [name] as const);

describe('permissions of each operation', () => {
  test.each(guarded)('%s: a user without permissions is refused', async (name) => {
    expect(await ask(name, 'u', [])).toBe('NO_PERMISSION');
  });

  test.each(guarded)('%s: the right permission suffices, and the others do not replace it', async (name, sets) => {
    for (const set of sets) expect(isRefused(await ask(name, 'u', set))).toBe(false);
    // Everything is allowed, except for one permission of each set.
    for (const missing of sets[0] as readonly string[]) {
      const denied = sets.length === 1 ? [missing] : sets.flat();
      expect(await ask(name, 'u', ['All *', ...denied.map((each) => `Deny ${each}`)])).toBe('NO_PERMISSION');
    }
  });

  test.each(named('login'))('%s: a user without permissions is served', async (name) => {
    const answer = await ask(name, 'u', []);
    expect(answer).toBeTypeOf('object');
    // Lists and routes leave out what the user may not see.
    for (const field of ['topics', 'groups', 'halves'] as const)
      if (field in (answer as object)) expect((answer as Record<string, unknown>)[field]).toEqual([]);
  });

  test.each(named('super'))('%s: only a super user is served', async (name) => {
    expect(await ask(name, 'u', ['All *', 'All Cluster:*'])).toBe('NO_PERMISSION');
    expect(isRefused(await ask(name, 'admin', null))).toBe(false);
  });
});
