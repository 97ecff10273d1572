import { Op, type Requests, type Responses } from '../../../src/protocol/operations.ts';
import { REQUESTS, RESPONSES } from '../../tools/support/protocol/samples.ts';
import { LEVEL_12_FIELDS } from './later-fields-12.ts';
import { LEVEL_13_FIELDS } from './later-fields-13.ts';
import { LEVEL_14_FIELDS } from './later-fields-14.ts';
import { retired } from './retired-fields.ts';

/**
 * Bodies with every field that came after the first version of their operation, by the feature level whose releases say
 * them first.
 */
interface LaterFields {
  readonly requests: { readonly [O in keyof Requests]?: Requests[O] };
  readonly responses: { readonly [O in keyof Responses]?: Responses[O] };
}

const reference = { messageIndex: 3, attempts: 2, originTopic: 't', originQueueId: 1, originOffset: 2 ** 40 };
const place = { brokerName: 'a', queues: 8, perm: 4 };
const pace = {
  arrivedPerS: [-1, 2, 0.5],
  finishedPerS: [-1, 1, 3],
  started: [],
  waitMs: [],
  handled: [],
  handlingMs: [],
  retries: 2,
};
const schedule = REQUESTS[Op.scheduleSet];
const notes = { result: '1', progress: '{"page":7}', wait: '{}' };
const status = {
  ...RESPONSES[Op.raftStatus],
  voters: [1, 2, 3],
  learners: [4],
  outgoing: [1],
  featureLevel: 5,
  newestFeatureLevel: 5,
  voteFloor: 7,
  machine: 'node-7',
  priority: 3,
  belowReserve: true,
};

export const LATER_FIELDS: ReadonlyMap<number, LaterFields> = new Map<number, LaterFields>([
  [
    5,
    {
      requests: {
        [Op.pull]: { ...REQUESTS[Op.pull], filter: "region = 'north'", suggested: true },
        [Op.groupJoin]: {
          ...REQUESTS[Op.groupJoin],
          strategy: 'byConfig',
          queues: [{ topic: 't', brokerName: 'a', queueId: 3 }],
          brokerZones: [{ brokerName: 'a', zone: 'z' }],
          machineRooms: ['z'],
          retries: true,
          filterHash: 0xffff_ffff,
        },
        [Op.groupHeartbeat]: { ...REQUESTS[Op.groupHeartbeat], retries: true },
        [Op.topicPut]: { ...REQUESTS[Op.topicPut], placement: [place], known: true },
        [Op.producerHeartbeat]: { ...REQUESTS[Op.producerHeartbeat], leave: true },
      },
      responses: {
        [Op.hello]: { ...RESPONSES[Op.hello], maxCodec: 1 },
        [Op.pull]: {
          ...RESPONSES[Op.pull],
          batches: [{ baseOffset: 4, logTimeMs: 1, position: 64, sizeBytes: 3, reference }],
          suggest: 2,
        },
        [Op.topicList]: { ...RESPONSES[Op.topicList], mark: 'drained' },
        [Op.groupDescribe]: { ...RESPONSES[Op.groupDescribe], strategy: 'averagely' },
        [Op.messageGet]: { ...RESPONSES[Op.messageGet], reference, pendingUntilMs: 2 ** 41 },
        [Op.raftStatus]: status,
        [Op.verifyChain]: { ...RESPONSES[Op.verifyChain], damages: [{ index: 1, position: 4096, fault: 'checksum' }] },
        [Op.messageQuery]: {
          found: [
            { queueId: 1, baseOffset: 5, logTimeMs: 6, position: 7, sizeBytes: 8, messageIndexes: [9], reference },
          ],
          next: null,
        },
      },
    },
  ],
  [6, { requests: { [Op.popChange]: { ...REQUESTS[Op.popChange], begun: false } }, responses: {} }],
  [
    7,
    {
      requests: {
        [Op.hello]: {
          ...REQUESTS[Op.hello],
          auth: { mechanism: 'SCRAM-SHA-256', data: 'n,,n=u,r=n', origin: { address: '10.0.0.7', proof: 'cA==' } },
        },
        [Op.pull]: { ...REQUESTS[Op.pull], series: true },
        [Op.groupJoin]: { ...REQUESTS[Op.groupJoin], begin: { from: 'young', timeMs: 2 ** 41 } },
        [Op.queueRange]: { ...REQUESTS[Op.queueRange], young: true },
        [Op.topicList]: { ...REQUESTS[Op.topicList], from: 7 },
        [Op.groupList]: { ...REQUESTS[Op.groupList], from: 'g' },
        [Op.sendBack]: { ...REQUESTS[Op.sendBack], reason: 'Error: no' },
        [Op.pop]: { ...REQUESTS[Op.pop], young: true, filter: "region = 'north'" },
        [Op.popChange]: { ...REQUESTS[Op.popChange], begun: false, count: 3 },
        [Op.popDeadLetter]: { ...REQUESTS[Op.popDeadLetter], attempts: 2, reason: 'Error: no', member: 'm' },
      },
      responses: {
        [Op.hello]: {
          ...RESPONSES[Op.hello],
          autoCreateTopics: true,
          ...retired({ series: true }),
          auth: { data: 'r=n,s=cA==,i=4096' },
        },
        [Op.groupJoin]: {
          ...RESPONSES[Op.groupJoin],
          queues: [{ topic: 't', queueId: 3, committedOffset: 5, epoch: 9, silentOwners: 2 }],
          placed: true,
        },
        [Op.queueRange]: { ...RESPONSES[Op.queueRange], youngOffset: 1 },
        [Op.topicList]: { ...RESPONSES[Op.topicList], next: 8 },
        [Op.groupList]: { ...RESPONSES[Op.groupList], next: 'h' },
        [Op.raftStatus]: {
          ...status,
          disk: { freeBytes: 2 ** 33, totalBytes: 2 ** 40 },
          unprotected: ['client'],
          rocketmqPort: 7464,
        },
        [Op.producerHeartbeat]: { ...RESPONSES[Op.producerHeartbeat], ...retired({ acceptsLists: true }) },
        [Op.deadLetterMarks]: {
          ...RESPONSES[Op.deadLetterMarks],
          reasons: [{ offset: 5, member: 'm', reason: 'Error: no' }],
        },
        [Op.popChange]: { checkpoint: 0, count: 3 },
      },
    },
  ],
  [10, { requests: {}, responses: { [Op.history]: { ...RESPONSES[Op.history], pace } } }],
  [
    11,
    {
      requests: {
        [Op.topicList]: { ...REQUESTS[Op.topicList], confinedTo: 'a' },
        [Op.pop]: { ...REQUESTS[Op.pop], ...retired({ knowsNotes: true }), knowsFlat: true, isTimed: true },
        [Op.popChange]: { ...REQUESTS[Op.popChange], isWaiting: true, unstarted: [9] },
        [Op.popRenew]: { ...REQUESTS[Op.popRenew], worker: 'closing' },
        [Op.jobRemove]: { ...REQUESTS[Op.jobRemove], force: true },
        [Op.jobList]: { ...REQUESTS[Op.jobList], state: 'finished' },
        [Op.clusterResume]: { ...REQUESTS[Op.clusterResume], takesBack: true },
        [Op.scheduleSet]: {
          ...schedule,
          timing: { ...schedule.timing, skipIfUnfinishedIn: 'g' },
          message: { ...schedule.message, keepResultIn: 'g' },
        },
      },
      responses: {
        [Op.topicList]: {
          topics: [],
          confined: RESPONSES[Op.topicList].topics.map(({ queues: _, ...route }) => route),
        },
        [Op.groupControls]: {
          ...RESPONSES[Op.groupControls],
          groups: RESPONSES[Op.groupControls].groups.map((group) => ({
            ...group,
            limits: group.limits.map((limit) => ({ ...limit, keepsFairness: true })),
          })),
        },
        [Op.groupJoin]: { ...RESPONSES[Op.groupJoin], epochFloor: 2 ** 40 },
        [Op.raftStatus]: { ...status, isSuperseded: true },
        [Op.deadLetterMarks]: { ...RESPONSES[Op.deadLetterMarks], deletedBefore: 4 },
        [Op.pop]: { ...RESPONSES[Op.pop], isFlat: true, servedInMs: 7 },
        [Op.popRenew]: { ...RESPONSES[Op.popRenew], lost: [9] },
        [Op.jobState]: {
          ...RESPONSES[Op.jobState],
          groups: (RESPONSES[Op.jobState].groups ?? []).map((group) => ({ ...group, notes })),
        },
        [Op.jobList]: { ...RESPONSES[Op.jobList], jobs: RESPONSES[Op.jobList].jobs.map((job) => ({ ...job, notes })) },
        [Op.groupKeys]: {
          ...RESPONSES[Op.groupKeys],
          keys: RESPONSES[Op.groupKeys].keys.map((key) => ({ ...key, postponed: 2, arePostponed: true })),
        },
        [Op.clusterResume]: { ...RESPONSES[Op.clusterResume], isSuperseded: true },
      },
    },
  ],
  [12, LEVEL_12_FIELDS],
  [13, LEVEL_13_FIELDS],
  [14, LEVEL_14_FIELDS],
]);
