import { Op, type Requests, type Responses } from '../../../src/protocol/operations.ts';
import { REQUESTS, RESPONSES } from '../../tools/support/protocol/samples.ts';

const diagnosis = RESPONSES[Op.diagnose];
const recentRuns = [{ dueMs: 2 ** 40, number: 2 }];

const requests: Partial<Requests> = {
  [Op.hello]: { ...REQUESTS[Op.hello], agentVersion: '0.8.0' },
  [Op.groupExpired]: { ...REQUESTS[Op.groupExpired], isSkipped: true },
  [Op.groupLag]: { ...REQUESTS[Op.groupLag], place: { queueId: 3, offset: 9 } },
  [Op.raftTransfer]: { ...REQUESTS[Op.raftTransfer], from: 1 },
  [Op.deadLetterMarks]: { ...REQUESTS[Op.deadLetterMarks], withoutReasons: true },
  [Op.transactionEnd]: { ...REQUESTS[Op.transactionEnd], waitMs: 2_000 },
  [Op.pop]: { ...REQUESTS[Op.pop], isUnordered: true, maxDeaths: 3 },
  [Op.popAckRanges]: {
    ...REQUESTS[Op.popAckRanges],
    ranges: REQUESTS[Op.popAckRanges].ranges.map((range) => ({ ...range, isSkipped: true })),
  },
  [Op.jobRemove]: { ...REQUESTS[Op.jobRemove], cancelDelayed: true },
  [Op.jobRemoveAll]: { ...REQUESTS[Op.jobRemoveAll], cancelDelayed: true },
  [Op.jobRun]: { ...REQUESTS[Op.jobRun], ownGroupOnly: true },
  [Op.jobQueueRegister]: { ...REQUESTS[Op.jobQueueRegister], order: 'key' },
  [Op.scheduleSet]: {
    ...REQUESTS[Op.scheduleSet],
    moved: { isPaused: false, lastDueMs: 5, nextDueMs: 2 ** 41, waitingRuns: 1, recentRuns },
    topicVersion: 4,
  },
  [Op.scheduleList]: { ...REQUESTS[Op.scheduleList], topicVersion: 4 },
  [Op.moveJobsOut]: {
    ...REQUESTS[Op.moveJobsOut],
    pack: { to: 'b', above: 1, cursor: { list: 2, unit: 3 }, takesLevelMarks: true, purpose: 'keys', releases: 7 },
  },
};

const responses: Partial<Responses> = {
  [Op.hello]: { ...RESPONSES[Op.hello], enforcesLevel: true },
  [Op.groupJoin]: { ...RESPONSES[Op.groupJoin], resetEpoch: 2 ** 40 },
  [Op.groupLag]: { ...RESPONSES[Op.groupLag], doneFromPlace: 4 },
  [Op.groupDescribe]: {
    ...RESPONSES[Op.groupDescribe],
    pop: { consumers: [], topics: [], messages: [], deadLetters: 0, orders: [{ topic: 't', order: 'key' }] },
    waits: [{ topic: 't', kind: 'seal', brokerNames: ['a'], isInOrder: true }],
  },
  [Op.topicList]: { topics: RESPONSES[Op.topicList].topics.map((topic) => ({ ...topic, isUnsettled: true })) },
  [Op.raftStatus]: { ...RESPONSES[Op.raftStatus], logBytes: 2 ** 33 },
  [Op.delayList]: { ...RESPONSES[Op.delayList], ofDeletedTopics: 2 },
  [Op.transactionList]: {
    ...RESPONSES[Op.transactionList],
    halves: RESPONSES[Op.transactionList].halves.map((half) => ({
      ...half,
      heldBy: REQUESTS[Op.transactionJoin],
      holdsUp: 2,
    })),
    oldestStoredMs: 5,
  },
  [Op.pop]: { ...RESPONSES[Op.pop], looks: [{ at: 1, results: ['2'] }], hasReleases: true, lacksProgress: true },
  [Op.jobState]: {
    ...RESPONSES[Op.jobState],
    groups: (RESPONSES[Op.jobState].groups ?? []).map((group) => ({ ...group, heldBy: 'b', isPassed: true })),
  },
  [Op.jobRemoveAll]: { ...RESPONSES[Op.jobRemoveAll], keysMovedTo: ['b'] },
  [Op.scheduleList]: {
    ...RESPONSES[Op.scheduleList],
    schedules: RESPONSES[Op.scheduleList].schedules.map((schedule) => ({ ...schedule, recentRuns })),
  },
  [Op.moveStatus]: {
    ...RESPONSES[Op.moveStatus],
    keyLayout: 'a:2,b:1',
    delayed: { mayExist: true, openGroups: ['a', 'b'], hasSchedules: true, hold: 77 },
  },
  [Op.diagnose]: {
    ...diagnosis,
    transactions: diagnosis.transactions.map((open) => ({ ...open, held: 1 })),
    stranded: [{ topic: 't', to: 'b', jobs: 3, forMs: 9, resume: 'ledgermq topic update t', isHeld: true }],
    returned: ['lost'],
    lettersOfDeleted: [{ group: 'g', letters: 2 }],
    unreadTopics: ['u'],
    erasureWait: { reason: 'backlog', cause: 'group g is behind' },
    backlog: {
      policies: [],
      old: [{ group: 'g', topic: 't', messages: 3, ageMs: 9, pinsDisk: false, pinsLog: true }],
      drops: [],
    },
  },
};

/** The fields that level 14 added to operations. */
export const LEVEL_14_FIELDS = { requests, responses };
