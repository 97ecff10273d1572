/** The native protocol. All other channels use it, with the login of their client. */
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { JOURNAL_EVENTS } from '../../../../src/protocol/operations/job-events.ts';
import { LISTED_STATES } from '../../../../src/protocol/operations/job-lists.ts';
import { isSend, OPERATIONS, Op, type OperationName, type RequestOp } from '../../../../src/protocol/operations.ts';
import { Property } from '../../../../src/protocol/properties.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { REQUESTS } from '../../../tools/support/protocol/samples.ts';
import { textOfBatches } from '../markers.ts';
import { PRODUCER_GROUP, SCHEDULE } from '../payroll.ts';
import { type Channel, changes, consumes, PUSH, reads } from '../sweep.ts';
import type { Target } from '../targets.ts';

/** Fields that replace those of the operation's sample. */
interface Request extends Record<string, unknown> {
  readonly brokerName: string;
  /** Those of the message in a send. */
  readonly properties?: [string, string][];
  /** The client first joins the group as one that chooses its own queues, and so names no topic. */
  readonly joins?: boolean;
}

const ALL_TIME = { fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER };
const MEMBER = { member: 'member', epoch: 0 };
const SELF_ASSIGNED = { ...MEMBER, topics: [], strategy: 'byClients', address: '127.0.0.1:1' };
const NO_FILTER = { tag: undefined, error: undefined, orderingKey: undefined, after: [] };

const cluster = ({ brokerName }: Target) => ({ brokerName });
const topic = (t: Target) => ({ ...cluster(t), topic: t.topic });
const group = (t: Target) => ({ ...cluster(t), group: t.group });
const both = (t: Target) => ({ ...topic(t), ...group(t) });
const queue = (t: Target) => ({ ...topic(t), queueId: t.queueId });
const spot = (t: Target) => ({ ...queue(t), offset: t.offset });
const job = (t: Target) => ({ ...both(t), id: t.id });
const receipt = (t: Target) => ({ queueId: 0, checkpoint: t.checkpoint, offset: t.sentOffset });
const delivery = (t: Target) => ({ ...both(t), ...receipt(t) });
const transaction = (t: Target) => ({
  ...cluster(t),
  transaction: t.transaction,
  messageId: t.id,
  producerGroup: PRODUCER_GROUP,
});
const schedule = (t: Target) => ({ ...topic(t), name: SCHEDULE });
const queues = (t: Target) => ({ ...group(t), ...MEMBER, queues: [{ ...queue(t), epoch: 0, offset: t.offset + 1 }] });
const asMember = (t: Target) => ({ group: `${t.group}-members`, ...MEMBER, joins: true });
const limitOf = (op: typeof Op.groupLimit | typeof Op.groupFairLimit) => (t: Target) => ({
  ...group(t),
  limit: { ...REQUESTS[op].limit, topic: t.topic },
});
const letters = (t: Target) => ({ ...group(t), offsets: [0] });
const pull = (t: Target) => ({ ...spot(t), ...MEMBER, maxBytes: 2 ** 20, maxMessages: 100, tagHashes: [] });

const record = (t: Target) => ({
  ...topic(t),
  topicId: t.topicNumber,
  placement: [{ brokerName: t.brokerName, queues: 2 }],
});

const sendOf = (properties: (t: Target) => [string, string][]) =>
  changes((t: Target): Request => ({ ...cluster(t), parts: [queue(t)], properties: properties(t) }));
const dedupKey = (t: Target): [string, string][] => [
  [Property.dedupKey, 'key'],
  [Property.dedupWindowMs, '1000'],
  [Property.dedupGroup, t.group],
];

const HANDSHAKE = 'comes before the login, and names no topic';

const READS = {
  ping: reads(cluster),
  route: reads((t) => ({ ...cluster(t), topics: [t.topic] })),
  siteStanding: reads(cluster),
  clusterStatus: reads(cluster),
  raftStatus: reads(cluster),
  history: reads(group, (t) => ({ ...topic(t), group: undefined })),
  diagnose: reads(cluster),
  quotaList: reads(cluster),
  retentionList: reads(cluster),
  backlogPolicyList: reads(cluster),
  dropList: reads(cluster),
  userList: reads(cluster),

  topicList: reads(
    (t) => ({ ...cluster(t), topics: [t.topic] }),
    (t) => ({ ...cluster(t), number: t.topicNumber }),
  ),
  topicReadable: reads(topic),
  queueRange: reads(queue),
  pull: reads(
    (t) => ({ ...pull(t), group: '' }),
    (t) => ({ ...pull(t), group: '', series: true }),
    (t) => ({ ...pull(t), group: t.group }),
  ),
  messageGet: reads(
    (t) => ({ ...topic(t), id: t.id }),
    (t) => ({ ...spot(t), id: '' }),
  ),
  messageQuery: reads((t) => ({ ...topic(t), ...ALL_TIME, key: t.key, before: undefined, delayed: true })),
  keyTopics: reads(
    ...[false, true].map((isDedupKey) => (t: Target) => ({ ...cluster(t), ...ALL_TIME, key: t.key, isDedupKey })),
  ),
  dedupKeyGet: reads((t) => ({ ...topic(t), key: t.key })),
  dedupKeyNewest: reads((t) => ({ ...both(t), key: t.key })),
  delayList: reads((t) => ({ ...cluster(t), countsWaiting: true })),
  delayCount: reads(topic),
  scheduleList: reads(cluster, schedule),
  transactionGet: reads(transaction),
  transactionList: reads(cluster),
  producerHeartbeat: reads((t) => ({ ...cluster(t), group: PRODUCER_GROUP, waitForOutcome: true })),
  moveStatus: reads(topic),
  moveKeyQueue: reads(topic),
  moveJobsOut: reads((t) => ({ ...topic(t), stored: 0, pack: undefined })),

  jobState: reads(job, (t) => ({ ...job(t), group: '' })),
  jobHistory: reads(job),
  jobEvents: reads((t) => ({ ...both(t), after: undefined, latest: 1_000, limit: 1_000, types: JOURNAL_EVENTS })),
  jobNote: reads(...['result', 'progress'].map((kind) => (t: Target) => ({ ...job(t), kind }))),
  jobOutcomes: reads((t) => ({ ...both(t), ids: [t.id] })),
  jobList: reads(
    ...[...LISTED_STATES, 'finished'].map((state) => (t: Target) => ({ ...both(t), ...NO_FILTER, state })),
    (t) => ({
      ...topic(t),
      ...NO_FILTER,
      group: '',
      state: 'delayed',
    }),
  ),
  jobCount: reads(both),
  jobQueueList: reads(cluster),
  jobQueueHealth: reads(group),

  groupList: reads(cluster),
  groupDescribe: reads(group),
  groupMembers: reads(group),
  groupLag: reads(both),
  groupControls: reads(group),
  groupKeys: reads(both),
  offsetFetch: reads((t) => ({ ...group(t), queues: [queue(t)] })),
  deadLetterMarks: reads(group),

  pop: consumes((t) => ({ ...both(t), from: 'first', ordered: false, tagHashes: [], maxBytes: 2 ** 20, waitMs: 100 })),
  groupJoin: consumes((t) => ({ ...group(t), ...MEMBER, topics: [t.topic], retries: true })),
};

const CHANGES = {
  send: sendOf(() => []),
  sendDeduplicated: sendOf(dedupKey),
  sendUnique: sendOf(dedupKey),
  sendJobs: sendOf((t) => [...dedupKey(t), [Property.dedupUntil, 'finished']]),
  sendReplacing: sendOf((t) => [...dedupKey(t), [Property.dedupUntil, 'finished']]),
  sendRetries: sendOf((t) => [
    [Property.onlyGroup, t.group],
    [Property.retriedLetter, '0'],
  ]),
  delayCancel: changes((t) => ({ ...topic(t), id: t.id })),
  transactionEnd: changes(transaction),
  transactionJoin: changes(transaction),
  transactionPass: changes(transaction),
  transactionOutcomes: changes((t) => ({ ...transaction(t), outcomes: [{ ...transaction(t), commit: false }] })),

  jobRemove: changes((t) => ({ ...job(t), force: true })),
  jobRun: changes(job),
  jobUrgentCheck: changes((t) => ({ ...both(t), count: 1 })),
  jobRetriesRun: changes((t) => ({ ...both(t), upTo: Number.MAX_SAFE_INTEGER })),
  jobRemoveAll: changes((t) => ({ ...both(t), ...NO_FILTER, state: undefined })),
  jobRemoveListed: changes((t) => ({ ...both(t), state: 'waiting', only: [[0, 1, t.queueId, t.offset]], after: [] })),
  jobRemoveFinished: changes((t) => ({ ...both(t), id: t.id })),
  jobRevokeAll: changes((t) => ({ ...both(t), from: [], isFurtherWalk: false })),
  jobsStopped: changes((t) => ({ ...both(t), notice: '1.0' })),
  jobQueueRegister: changes((t) => ({ ...both(t), begin: 'first' })),
  jobQueueMark: changes(both),

  popAck: changes((t) => ({ ...both(t), receipts: [receipt(t)] })),
  popAckRanges: changes((t) => ({ ...both(t), ranges: [{ ...receipt(t), count: 1 }], mayWait: false })),
  popNotes: changes((t) => ({ ...both(t), notes: [{ ...receipt(t), id: t.id, json: '1' }] })),
  popChange: changes(delivery),
  popBackOff: changes(delivery),
  popRelease: changes((t) => ({ ...both(t), jobs: [{ ...receipt(t), as: 'returned', invisibleMs: 0, reason: 0 }] })),
  popDeadLetter: changes(delivery),
  popRenew: changes((t) => ({ ...delivery(t), offsets: [t.sentOffset] })),
  popHeartbeat: changes(group),
  popEnd: changes(both),

  sendBack: changes((t) => ({
    ...queue(t),
    ...group(t),
    member: '',
    epoch: 0,
    mayBeLate: true,
    messages: [{ offset: t.offset, delayLevel: -1, delayMs: 0, attempts: 1 }],
  })),
  deadLetterMark: changes(letters),
  deadLetterRemove: changes(letters),
  deadLettersPurge: changes(group),

  offsetCommit: changes(
    (t) => ({ ...group(t), offsets: [spot(t)], rewinds: true }),
    (t) => ({ ...asMember(t), ...cluster(t), offsets: [spot(t)] }),
  ),
  groupSkip: changes((t) => ({ ...spot(t), ...group(t) })),
  groupResetOffset: changes((t) => ({ ...spot(t), ...group(t) })),
  groupHeartbeat: changes(group),
  groupRelease: changes(queues, (t) => ({ ...queues(t), ...asMember(t) })),
  groupLock: changes(queues),
  groupUnlock: changes(queues),
  groupLeave: changes(group),
  groupIsolate: changes((t) => ({ ...spot(t), ...group(t) })),
  groupExpired: changes(both),
  groupHandlerError: changes(both),
  groupEndWait: changes(group),
  groupSettingsSet: changes(group),
  groupPause: changes(group),
  groupResume: changes(group),
  groupBackOff: changes(group),
  groupLimit: changes(limitOf(Op.groupLimit)),
  groupFairLimit: changes(limitOf(Op.groupFairLimit)),
  groupKeyLimit: changes(both),
  groupFair: changes(both),
  groupForget: changes(both),
  groupDelete: changes(group),
  dropsClear: changes(group),

  scheduleSet: changes((t) => ({ ...schedule(t), moved: undefined })),
  schedulePause: changes(schedule),
  scheduleResume: changes(schedule),
  scheduleRun: changes(schedule),
  scheduleStop: changes(schedule),
  scheduleRemove: changes(schedule),

  importRecord: changes(topic),
  moveArm: changes(topic),
  moveSettle: changes(topic),
  moveExpect: changes(topic),
  moveJobsIn: changes(topic),
  moveKeysOut: changes(topic),
  moveKeysIn: changes(topic),

  topicSeal: changes(topic),
  topicUnordered: changes(topic),
  topicPut: changes(
    (t) => ({ ...record(t), version: 1 }),
    (t) => ({ ...record(t), version: 9 }),
    (t) => ({ ...record(t), version: 9, replaces: t.topicNumber }),
    (t) => ({ ...record(t), version: 9, deleted: true }),
  ),

  retentionSet: changes((t) => ({ ...cluster(t), name: t.topic })),
  retentionRemove: changes((t) => ({ ...cluster(t), name: t.topic })),
  backlogPolicySet: changes(topic),
  quotaSet: changes(cluster),
  quotaRemove: changes(cluster),
  userPut: changes(cluster),
  raftTransfer: changes(cluster),
  raftAdd: changes((t) => ({ ...cluster(t), replicaId: 1, host: '127.0.0.1' })),
  raftRemove: changes(cluster),
  verifyChain: changes(cluster),
  groupMark: changes(cluster),
  groupGiveUp: changes(cluster),
  routeDrop: changes(cluster),
  featureLevelRaise: changes(cluster),
  archiveSync: changes(cluster),
  clusterResume: changes(cluster),
};

export const native: Channel = {
  requestNames: Object.keys(OPERATIONS),
  probes: { hello: HANDSHAKE, authenticate: HANDSHAKE, relay: HANDSHAKE, ...READS, ...CHANGES },
  revealing: [
    ...[
      'pull',
      'pop',
      'messageGet',
      'messageQuery',
      'dedupKeyGet',
      'dedupKeyNewest',
      'scheduleList',
      'moveJobsOut',
      'deadLetterMarks',
    ],
    ...[
      'transactionGet',
      'transactionList',
      'jobState',
      'jobHistory',
      'jobEvents',
      'jobNote',
      'jobOutcomes',
      'jobList',
      'groupKeys',
    ],
    PUSH,
  ],
  isExhaustive: true,

  async connect(company, user) {
    const pushes: unknown[] = [];
    const core = company.core(user, { onPush: (_link, _kind, body) => pushes.push(body) });

    const ask = async (name: string, { properties = [], joins = false, ...fields }: Request): Promise<string> => {
      if (joins) await ask('groupJoin', { brokerName: fields.brokerName, group: fields['group'], ...SELF_ASSIGNED });

      const op = Op[name as OperationName] as RequestOp;
      const sent = isSend(op) ? makeBatch({ properties: [properties] }) : undefined;
      const parts = sent && {
        parts: (fields['parts'] as object[]).map((part) => ({ ...part, sizeBytes: sent.length })),
      };
      const request = Object.entries({ ...REQUESTS[op], ...fields, ...parts }).filter(
        ([, value]) => value !== undefined,
      );

      try {
        const { body, raw } = await core.askLeader(
          fields.brokerName,
          op,
          Object.fromEntries(request) as never,
          30_000,
          sent && { sent },
        );
        return JSON.stringify(body) + (op === Op.jobList ? Buffer.from(raw).toString('latin1') : textOfBatches(raw));
      } catch (error) {
        if (!(error instanceof LedgerError)) throw error;
        return error.message;
      }
    };
    const close = async (): Promise<string> => {
      // Checks of a transaction go to the members in rotation. When one that has joined later is asked, this one has
      // had its turn.
      const { promise: isAsked, resolve } = Promise.withResolvers();
      const later = company.core('admin', { onPush: (_link, _kind, body) => resolve(body) });
      await later.askLeader('a', Op.producerHeartbeat, { group: PRODUCER_GROUP, waitForOutcome: true });
      await isAsked;
      later.close();

      core.close();
      return JSON.stringify(pushes);
    };
    return { ask, close };
  },
};
