import { archiveSync, clusterResume, siteStanding } from './operations/archive.ts';
import {
  backlogPolicyList,
  backlogPolicySet,
  deadLettersPurge,
  dropList,
  dropsClear,
  type GroupWarning,
  groupForget,
  groupWarning,
} from './operations/backlogs.ts';
import { clusterStatus, groupMark, routeDrop } from './operations/cluster.ts';
import { authenticate, type GoAwayPush, goAway, hello, ping, relay } from './operations/connection.ts';
import { dedupKeyGet, dedupKeyNewest, sendDeduplicated, sendJobs, sendUnique } from './operations/dedup.ts';
import { delayCancel, delayCount, delayList } from './operations/delays.ts';
import { diagnose, groupHandlerError } from './operations/diagnosis.ts';
import {
  type ControlsPush,
  controlsPush,
  groupBackOff,
  groupControls,
  groupFair,
  groupFairLimit,
  groupKeys,
  groupLimit,
  groupPause,
  groupResume,
  groupSettingsSet,
} from './operations/group-controls.ts';
import {
  type Assignment,
  assignment,
  groupDelete,
  groupDescribe,
  groupExpired,
  groupHeartbeat,
  groupIsolate,
  groupJoin,
  groupLag,
  groupLeave,
  groupList,
  groupLock,
  groupMembers,
  groupRelease,
  groupResetOffset,
  groupUnlock,
} from './operations/groups.ts';
import { history } from './operations/history.ts';
import { jobQueueHealth } from './operations/job-health.ts';
import { jobCount, jobList, jobRemoveAll } from './operations/job-lists.ts';
import { jobFailures, jobQueueList, jobQueueRegister, jobRemove, jobRetriesRun, jobRun, jobState } from './operations/jobs.ts';
import { keyTopics, messageGet, messageQuery } from './operations/messages.ts';
import { moveExpect, moveJobsIn, moveJobsOut, moveKeysIn, moveKeysOut, moveStatus } from './operations/moves.ts';
import { jobNote, jobOutcomes, jobQueueMark, popNotes } from './operations/notes.ts';
import { offsetCommit, offsetFetch, queueRange } from './operations/offsets.ts';
import { type BodyCodec, codecOf, type Operation } from './operations/operation.ts';
import { pop, popAck, popAckRanges, popBackOff, popChange, popDeadLetter, popEnd, popHeartbeat, popRenew } from './operations/pops.ts';
import { pull } from './operations/pull.ts';
import { quotaList, quotaRemove, quotaSet } from './operations/quotas.ts';
import { featureLevelRaise, raftAdd, raftRemove, raftStatus, raftTransfer, verifyChain } from './operations/replicas.ts';
import { retentionList, retentionRemove, retentionSet } from './operations/retentions.ts';
import { deadLetterMark, deadLetterMarks, deadLetterRemove, sendBack, sendRetries } from './operations/retries.ts';
import { type RouteResponse, route, routeResponse } from './operations/routes.ts';
import {
  scheduleList,
  schedulePause,
  scheduleRemove,
  scheduleResume,
  scheduleRun,
  scheduleSet,
  scheduleStop,
} from './operations/schedules.ts';
import { groupEndWait, topicSeal } from './operations/seals.ts';
import { send } from './operations/send.ts';
import { topicCreate, topicDelete, topicList, topicPut, topicReadable, topicUnordered, topicUpdate } from './operations/topics.ts';
import {
  producerHeartbeat,
  type TransactionCheckPush,
  transactionCheck,
  transactionEnd,
  transactionGet,
  transactionList,
  transactionOutcomes,
} from './operations/transactions.ts';
import { userList, userPut } from './operations/users.ts';

/**
 * The native protocol's operations; docs/internals/protocol.md describes the bytes.
 *
 * A frame is [header size u32 LE][msgpack header][raw region]. Requests: [op, requestId, deadlineMs, body]; responses: [RESPONSE,
 * requestId, errorNumber, body | detail]; pushes: [PUSH, 0, kind, body]. `deadlineMs` is relative (ms that the client will still wait).
 * Raw regions contain record batches, back to back.
 *
 * To add an operation: define it in its feature's file, add it to OPERATIONS, and write its handler in src/broker/handlers.ts.
 */
export const PROTOCOL_VERSION = 1;

export const OPERATIONS = {
  hello,
  authenticate,
  relay,
  ping,
  route,
  send,
  sendDeduplicated,
  dedupKeyGet,
  dedupKeyNewest,
  sendUnique,
  sendJobs,
  sendRetries,
  jobState,
  jobRemove,
  jobQueueRegister,
  jobQueueList,
  jobQueueHealth,
  jobFailures,
  jobList,
  jobCount,
  jobRun,
  jobRetriesRun,
  jobRemoveAll,
  jobNote,
  jobOutcomes,
  jobQueueMark,
  popNotes,
  pull,
  offsetCommit,
  offsetFetch,
  groupJoin,
  groupHeartbeat,
  groupRelease,
  groupLeave,
  groupIsolate,
  groupMembers,
  groupLock,
  groupUnlock,
  groupExpired,
  queueRange,
  topicCreate,
  topicUpdate,
  topicDelete,
  topicList,
  groupList,
  groupDescribe,
  groupResetOffset,
  messageGet,
  topicPut,
  topicUnordered,
  topicReadable,
  topicSeal,
  groupEndWait,
  clusterStatus,
  raftStatus,
  raftTransfer,
  verifyChain,
  raftAdd,
  raftRemove,
  groupMark,
  routeDrop,
  featureLevelRaise,
  history,
  diagnose,
  groupHandlerError,
  delayCancel,
  delayList,
  delayCount,
  transactionEnd,
  producerHeartbeat,
  transactionGet,
  transactionList,
  transactionOutcomes,
  sendBack,
  deadLetterMark,
  deadLetterMarks,
  deadLetterRemove,
  pop,
  popAck,
  popAckRanges,
  popChange,
  popBackOff,
  popDeadLetter,
  popRenew,
  popHeartbeat,
  popEnd,
  messageQuery,
  keyTopics,
  groupLag,
  quotaSet,
  quotaRemove,
  quotaList,
  retentionSet,
  retentionRemove,
  retentionList,
  backlogPolicySet,
  backlogPolicyList,
  dropList,
  dropsClear,
  groupForget,
  deadLettersPurge,
  groupDelete,
  groupSettingsSet,
  groupPause,
  groupResume,
  groupBackOff,
  groupLimit,
  groupFairLimit,
  groupFair,
  groupControls,
  groupKeys,
  scheduleSet,
  schedulePause,
  scheduleResume,
  scheduleRun,
  scheduleStop,
  scheduleRemove,
  scheduleList,
  moveStatus,
  moveExpect,
  moveJobsOut,
  moveJobsIn,
  moveKeysOut,
  moveKeysIn,
  userPut,
  userList,
  archiveSync,
  clusterResume,
  siteStanding,
} as const;

type Operations = typeof OPERATIONS;
export type OperationName = keyof Operations;
type Numbers = { readonly [K in OperationName]: Operations[K]['number'] };

/** Numbers of the operations, and of the frames that only brokers send. */
export const Op = {
  response: 0,
  push: 1,
  /** The responses to many sends in one frame (docs/internals/protocol.md, "Send acks"). */
  sendAcks: 5,
  ...(Object.fromEntries(Object.entries(OPERATIONS).map(([name, { number }]) => [name, number])) as Numbers),
} as const;

/** Request bodies by operation number. */
export type Requests = {
  [K in OperationName as Operations[K]['number']]: Operations[K] extends Operation<number, infer Q, unknown> ? Q : never;
};
/** Bodies of successful responses by operation number. */
export type Responses = {
  [K in OperationName as Operations[K]['number']]: Operations[K] extends Operation<number, infer _Q, infer R> ? R : never;
};
export type RequestOp = keyof Requests;
/** Operations whose requests carry batches, and which are answered by send acks. */
export type SendOp = (typeof Op)['send' | 'sendDeduplicated' | 'sendUnique' | 'sendJobs' | 'sendRetries'];
export const isSend = (op: number): op is SendOp =>
  op === Op.send || op === Op.sendDeduplicated || op === Op.sendUnique || op === Op.sendJobs || op === Op.sendRetries;
/** Bodies by the operation's name. */
export type RequestBody<K extends OperationName> = Requests[Operations[K]['number']];
export type ResponseBody<K extends OperationName> = Responses[Operations[K]['number']];

type AnyOperation = Operation<RequestOp, unknown, unknown>;
const BY_NUMBER: ReadonlyMap<number, AnyOperation> = new Map(
  Object.values(OPERATIONS).map((one) => [one.number, one as unknown as AnyOperation]),
);

/** @returns undefined for an operation of a newer release */
export function operationOf(op: number): AnyOperation | undefined {
  return BY_NUMBER.get(op);
}

export const PushKind = { routeChanged: 1, assignment: 2, goAway: 3, transactionCheck: 16, groupControls: 18, groupWarning: 30 } as const;

/** Push bodies by kind. */
export interface Pushes {
  /** The complete new records, sent to each connection that asked for one of them. */
  [PushKind.routeChanged]: RouteResponse;
  [PushKind.assignment]: Assignment;
  [PushKind.goAway]: GoAwayPush;
  [PushKind.transactionCheck]: TransactionCheckPush;
  [PushKind.groupControls]: ControlsPush;
  [PushKind.groupWarning]: GroupWarning;
}
export type PushKindNumber = keyof Pushes;

export const PUSHES: { readonly [K in PushKindNumber]: BodyCodec<Pushes[K]> } = {
  [PushKind.routeChanged]: codecOf(routeResponse),
  [PushKind.assignment]: codecOf(assignment),
  [PushKind.goAway]: codecOf(goAway),
  [PushKind.transactionCheck]: codecOf(transactionCheck),
  [PushKind.groupControls]: codecOf(controlsPush),
  [PushKind.groupWarning]: codecOf(groupWarning),
};
