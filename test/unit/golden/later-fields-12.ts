import { Op, type Requests, type Responses } from '../../../src/protocol/operations.ts';
import { REQUESTS, RESPONSES } from '../../tools/support/protocol/samples.ts';
import { retired } from './retired-fields.ts';

const schedule = REQUESTS[Op.scheduleSet];
const place = { topic: 't', queueId: 3, offset: 9 };
const range = { queueId: 0, minOffset: 2 ** 47, maxOffset: 2 ** 47 + 5, deleted: 2 };
const retention = { retentionMs: 2_592_000_000, maxBytes: 2 ** 30 };
const popCounts = { inProgress: 1, delivered: 5, acknowledged: 3, expired: 0 };

const requests: Partial<Requests> = {
  [Op.hello]: {
    ...REQUESTS[Op.hello],
    auth: {
      mechanism: 'SCRAM-SHA-256',
      data: 'n,,n=u,r=n',
      origin: { address: '10.0.0.7', proof: 'cA==', scope: 's' },
    },
  },
  [Op.send]: {
    ...REQUESTS[Op.send],
    parts: [
      { topic: 't', queueId: 3, sizeBytes: 2, routeVersion: 2 ** 40 },
      { topic: 'u', queueId: 0, sizeBytes: 1 },
    ],
  },
  [Op.groupHeartbeat]: { ...REQUESTS[Op.groupHeartbeat], isUnordered: true },
  [Op.queueRange]: { ...REQUESTS[Op.queueRange], deletedFrom: 5, offset: 7 },
  [Op.groupIsolate]: { ...REQUESTS[Op.groupIsolate], isOver: true },
  [Op.topicPut]: { ...REQUESTS[Op.topicPut], replaces: 78 },
  [Op.delayList]: { ...REQUESTS[Op.delayList], countsWaiting: true },
  [Op.pop]: { ...REQUESTS[Op.pop], consumer: { kind: 'handler', isHttp: true }, ...retired({ relaysNotes: true }) },
  [Op.popEnd]: { ...REQUESTS[Op.popEnd], consumer: 'c' },
  [Op.popRenew]: { ...REQUESTS[Op.popRenew], httpWorker: { id: 'w', address: '10.0.0.7' } },
  [Op.jobList]: { ...REQUESTS[Op.jobList], isReadElsewhere: true },
  [Op.jobCount]: { ...REQUESTS[Op.jobCount], isReadElsewhere: true },
  [Op.scheduleSet]: { ...schedule, message: { ...schedule.message, keepResultIn: 'g', stateOnly: true } },
  [Op.clusterResume]: { ...REQUESTS[Op.clusterResume], takesBack: true, keepsOffsets: true },
  [Op.jobQueueHealth]: { ...REQUESTS[Op.jobQueueHealth], withStreams: true },

  // The operations of this level have optional fields that their samples lack.
  [Op.topicSeal]: { ...REQUESTS[Op.topicSeal], purpose: 'drain', ...retired({ isLenient: true }) },
  [Op.moveExpect]: { ...REQUESTS[Op.moveExpect], from: 'a' },
  [Op.moveJobsIn]: { ...REQUESTS[Op.moveJobsIn], jobs: [{ queueId: 1, sizeBytes: 120 }] },
  [Op.moveKeysOut]: { topic: 't', stored: REQUESTS[Op.moveKeysIn].keys },
};

const responses: Partial<Responses> = {
  [Op.hello]: { ...RESPONSES[Op.hello], ...retired({ routeVersions: true }), mayBeReplaced: true },
  [Op.authenticate]: { ...RESPONSES[Op.authenticate], scope: 's' },
  [Op.queueRange]: { ...RESPONSES[Op.queueRange], deleted: 2, shift: 2 ** 47, offset: 7 },
  [Op.topicList]: {
    topics: RESPONSES[Op.topicList].topics.map((topic) => ({
      ...topic,
      queues: [range],
      shifts: [2 ** 47],
      movedAway: 'move',
    })),
    ...retired({ seals: true }),
    elsewhere: ['u'],
  },
  [Op.groupList]: { groups: RESPONSES[Op.groupList].groups.map((group) => ({ ...group, retrying: 4 })) },
  [Op.groupDescribe]: {
    ...RESPONSES[Op.groupDescribe],
    pop: {
      consumers: [
        { consumer: 'c', address: '10.0.0.7', kind: 'handler', isHttp: true, topics: ['t'], idleMs: 7, ...popCounts },
      ],
      topics: [],
      messages: [],
      deadLetters: 0,
      blocked: {
        keys: 1,
        messages: 2,
        fullQueues: 0,
        longest: [{ ...place, attempts: 1, behind: 2, isDependent: true }],
      },
    },
    waits: [
      { topic: 't', kind: 'seal', brokerNames: ['a'], queueIds: [3] },
      { topic: 't', kind: 'loan', brokerNames: ['b'] },
    ],
    retrying: 4,
  },
  [Op.groupLag]: { ...RESPONSES[Op.groupLag], retrying: 4 },
  [Op.raftStatus]: { ...RESPONSES[Op.raftStatus], slowDisk: { writeMs: 900, forMs: 60_000 } },
  [Op.diagnose]: {
    ...RESPONSES[Op.diagnose],
    transactions: RESPONSES[Op.diagnose].transactions.map((open) => ({ ...open, oldestMs: 70 })),
    stranded: [{ topic: 't', to: 'b', jobs: 3, forMs: 9 }],
    deaths: [{ group: 'g', forMs: 8 }],
    backlog: {
      policies: [],
      old: [{ group: 'g', topic: 't', messages: 3, ageMs: 9, pinsDisk: true, stopsWorkers: true }],
      drops: [],
    },
    results: {
      ...retention,
      isDefault: true,
      count: 5,
      keptBytes: 700,
      lost: { ...retention, total: 2, logTimeMs: 9, cause: 'space' },
    },
  },
  [Op.delayList]: { ...RESPONSES[Op.delayList], waiting: 3, waitingIn: [{ topic: '%RETRY%g', origin: 't' }] },
  [Op.jobList]: { jobs: RESPONSES[Op.jobList].jobs.map((job) => ({ ...job, charset: 'shift_jis' })), lostErrors: 2 },
  [Op.jobRemoveAll]: { ...RESPONSES[Op.jobRemoveAll], movedTo: ['b'], lostErrors: 2 },
  [Op.jobQueueHealth]: {
    queues: RESPONSES[Op.jobQueueHealth].queues.map((queue) => ({
      ...queue,
      isStream: true,
      hasNewDeadLetters: true,
      isProgressing: true,
      trouble: { kind: 'limited', exactKind: 'sealed', forMs: 10_000 },
    })),
  },
};

/** The fields that level 12 added to operations. */
export const LEVEL_12_FIELDS = { requests, responses };
