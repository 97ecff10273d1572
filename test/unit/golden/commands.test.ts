import { globSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { type Command, decodeCommand, encodeCommand, levelOf } from '../../../src/broker/state/commands.ts';
import { golden, PINNED_LEVELS } from './golden.ts';
import { PACKED_USER } from './state-7.ts';
import { PRIORITY_TOPIC, SCHEDULE } from './state-8.ts';
import { FAIR_LIMIT } from './state-10.ts';
import { FAIR_SWITCH } from './state-11.ts';
import { FOREIGN_TOPICS } from './state-12.ts';

const TIME_MS = 1_800_000_000_000;

/** Of the first level, in the order of their numbers. */
const LEVEL_1: readonly Command[] = [
  { type: 'topicCreate', name: 'orders', queues: 8, perm: 6, messageType: 'fifo', replication: 2 },
  { type: 'topicUpdate', name: 'orders', queues: 12, perm: -1, replication: -1 },
  { type: 'topicDelete', name: 'Bestellungen-2' },
  {
    type: 'offsetCommit',
    commits: [
      [
        'billing',
        'c@1',
        [
          [1, 0, 2 ** 40, 3],
          [1, 7, 0, 3],
        ],
      ],
      ['audit', '', [[2, 65_534, 9, 0]]],
    ],
  },
  {
    type: 'groupJoin',
    group: 'billing',
    member: 'c@1',
    address: '10.0.0.7:40000',
    topics: ['orders', 'refunds'],
    strategy: 'sticky',
    sessionTimeoutMs: 10_000,
  },
  { type: 'groupLeave', group: 'billing', member: 'c@1' },
  { type: 'groupExpire', group: 'billing', member: 'c@1', joinIndex: 77 },
  { type: 'groupRelease', group: 'billing', member: 'c@1', queues: [[1, 0, 5, 3]] },
  { type: 'groupRevokeTimeout', group: 'billing', topicId: 1, queueId: 2, epoch: 3 },
  { type: 'groupResetOffset', group: 'billing', topicId: 1, queueId: 2, offset: 2 ** 33 },
  { type: 'cut', position: 2 ** 30 },
  { type: 'setSetting', name: 'retentionMs', value: 3_600_000 },
];
const LEVEL_2: readonly Command[] = [
  {
    type: 'topicPut',
    name: 'orders',
    incarnation: 2 ** 52,
    version: 3,
    places: [
      ['a', 8, -1],
      ['b', 4, 4],
    ],
    perm: 6,
    messageType: 'normal',
    replication: 2,
    deleted: false,
  },
  { type: 'topicForget', name: 'orders', incarnation: 2 ** 52, version: 4 },
  { type: 'featureLevelRaise', level: 2 },
];
/** Those that levels 3 and 4 brought, too. */
const LEVEL_5: readonly Command[] = [
  {
    type: 'groupJoinBy',
    group: 'billing',
    member: 'c@1',
    address: '10.0.0.7:40000',
    topics: ['orders'],
    strategy: 'byConfig',
    sessionTimeoutMs: 10_000,
    zone: 'north',
    queues: [['orders', 'a', 3]],
    brokerZones: [['a', 'north']],
    machineRooms: ['north'],
    retries: true,
    filterHash: 0xffff_ffff,
  },
  {
    type: 'topicChange',
    name: 'orders',
    incarnation: 2 ** 52,
    version: 4,
    places: [['a', 8, 4]],
    perm: 6,
    messageType: 'fifo',
    replication: 2,
    deleted: false,
  },
  { type: 'delayLevelsSet', delaysMs: [1_000, 5_000] },
  {
    type: 'delayLevelDue',
    level: 2,
    from: 3,
    to: 9,
    position: 2 ** 40,
    dueMs: TIME_MS,
    cancelled: [2 ** 39],
    released: [2 ** 30, 6],
  },
  {
    type: 'timersDue',
    fromDueMs: TIME_MS,
    fromPosition: 2 ** 39,
    toDueMs: TIME_MS + 7,
    toPosition: 2 ** 40,
    asOf: 77,
    asOfLogTimeMs: TIME_MS,
    passed: [500_000, 6],
    cancelled: [2 ** 39],
    released: [2 ** 30, 6],
  },
  { type: 'delayCancel', position: 2 ** 40, messageIndex: 3, level: 0, dueMs: TIME_MS },
  { type: 'transactionEnd', transaction: 2 ** 40, messageId: 'AB'.repeat(16), producerGroup: 'tills', commit: true },
  { type: 'transactionChecks', checks: [[2 ** 40, 3]] },
  { type: 'transactionsExpire', transactions: [2 ** 40] },
  { type: 'retryTopicMake', group: 'billing', dead: true },
  { type: 'sendBack', group: 'billing', member: 'c@1', topicId: 1, queueId: 2, epoch: 9, messages: [[5, -1, 0]] },
  { type: 'deadLetterMark', group: 'billing', offsets: [0, 2 ** 33] },
  { type: 'popTake', group: 'audit', topicId: 1, queueId: 2, from: 5, count: 32, invisibleMs: 60_000 },
  { type: 'popRevive', group: 'audit', topicId: 1, queueId: 2, checkpoint: 77, upTo: 9, invisibleMs: 60_000 },
  { type: 'popAck', receipts: [['audit', 1, 2, 77, 5]] },
  { type: 'popChange', receipt: ['audit', 1, 2, 77, 6], invisibleMs: 0 },
  { type: 'popBury', group: 'audit', topicId: 1, queueId: 2, checkpoint: 77 },
  {
    type: 'quotaSet',
    kind: 'client',
    name: 'a-*',
    each: true,
    bytesPerSecond: 2 ** 30,
    messagesPerSecond: -1,
    connections: 2,
    topics: -1,
  },
  { type: 'quotaRemove', kind: 'namespace', name: 'shop' },
  { type: 'cutCarried', position: 2 ** 30, expired: 2 ** 31, asOf: 77 },
  { type: 'carry', batches: [2 ** 29, 2 ** 32, TIME_MS] },
  { type: 'delayLevelCarry', level: 2, from: 3, to: 4, units: [2 ** 29, 2 ** 28, TIME_MS] },
  { type: 'timersCarry', units: [2 ** 29, 2 ** 28, TIME_MS] },
  { type: 'halvesCarry', halves: [2 ** 28, 2 ** 29, 2 ** 32] },
  { type: 'retentionSet', name: '%DLQ%*', retentionMs: 2_592_000_000, maxBytes: 2 ** 33 },
  { type: 'retentionRemove', name: 'orders' },
  { type: 'keep', topicId: 1, queueId: 2, from: 5, logTimesMs: [TIME_MS, TIME_MS + 1] },
  { type: 'featureLevelRaise', level: 5 },
];
const LEVEL_6: readonly Command[] = [
  { type: 'popReturn', group: 'audit', topicId: 1, queueId: 2, checkpoint: 77, from: 5, to: 9, invisibleMs: 1000 },
  { type: 'popForget', group: 'audit', topicId: 1, queueId: 2 },
  { type: 'featureLevelRaise', level: 6 },
];
const SENT_BACK = { group: 'billing', member: 'c@1', topicId: 1, queueId: 2, epoch: 9 } as const;
const ACK = { type: 'popAck', receipts: [['audit', 1, 2, 77, 5]] } as const;
const ONCE = {
  type: 'once',
  client: 2 ** 52,
  number: 9,
  open: 7,
  redo: false,
  note: [1, 2 ** 40],
  command: ACK,
} as const;
const LEVEL_7: readonly Command[] = [
  {
    type: 'transactionOutcomes',
    producerGroup: 'tills',
    transactions: [2 ** 40, 7],
    messageIds: ['AB'.repeat(16), 'CD'.repeat(16)],
    outcomes: [1, 0],
  },
  ONCE,
  { type: 'userPut', user: PACKED_USER, repairs: true },
  { type: 'groupDelete', group: 'billing', deadLetters: true },
  { type: 'groupsExpire', groups: ['audit', 'billing'] },
  { type: 'together', referenceCounts: [0, 2], commands: [ONCE, ACK] },
  { type: 'groupSilence', group: 'billing', member: 'c@1', joinIndex: 77 },
  { type: 'sendBackFor', ...SENT_BACK, messages: [[5, -1, 0]], reason: 'Error: no such account' },
  {
    type: 'popBuryFor',
    group: 'audit',
    topicId: 1,
    queueId: 2,
    checkpoint: 77,
    member: 'c@1',
    reason: 'Error: no such account',
  },
  { type: 'sendBackSeries', ...SENT_BACK, messages: [[5, 3, 0]] },
  { type: 'featureLevelRaise', level: 7 },
];
const POPPED = { group: 'audit', topicId: 1, queueId: 2 } as const;
const NAMED = { topicId: 1, name: 'nightly' } as const;
const MEMBER = { group: 'billing', member: 'c@1' } as const;
const LEVEL_8: readonly Command[] = [
  {
    type: 'timersPostpone',
    fromDueMs: TIME_MS,
    fromPosition: 2 ** 39,
    toDueMs: TIME_MS + 7,
    toPosition: 2 ** 40,
    asOf: 77,
    asOfLogTimeMs: TIME_MS,
    passed: [500_000, 6],
    cancelled: [2 ** 39],
    released: [2 ** 30, 6],
    waitsMs: [9],
  },
  { type: 'timerHold' },
  { type: 'popRenew', ...POPPED, checkpoint: 77, invisibleMs: 60_000 },
  { type: 'popChangePhase', receipt: ['audit', 1, 2, 77, 6], invisibleMs: 500, phase: 2 },
  { type: 'popRescue', ...POPPED, checkpoint: 77, upTo: 9, invisibleMs: 60_000, attempts: 4, deaths: 3, phase: 1 },
  { type: 'popLook', ...POPPED, from: 5, count: 32 },
  { type: 'popPick', ...POPPED, from: 5, distances: [0, 3], invisibleMs: 60_000 },
  { type: 'groupIsolate', ...SENT_BACK, offset: 5 },
  { type: 'groupSettingsSet', group: 'audit', maxAttempts: 5, retryDelaysMs: [1_000], order: 'key' },
  { type: 'groupPause', group: 'audit', forMs: 60_000, isBackOff: true },
  { type: 'groupResume', group: 'audit', ifDue: true },
  {
    type: 'groupLimit',
    group: 'audit',
    topic: 'orders',
    messages: 100,
    perMs: 60_000,
    concurrency: 5,
    part: 1,
    parts: 2,
  },
  { type: 'groupRateCharge', group: 'audit', topic: 'orders', messages: 3 },
  { type: 'scheduleSet', ...SCHEDULE, nextDueMs: TIME_MS },
  { type: 'schedulePause', ...NAMED },
  { type: 'scheduleResume', ...NAMED, revision: 3, nextDueMs: TIME_MS },
  { type: 'scheduleRun', ...NAMED },
  { type: 'scheduleStop', ...NAMED },
  { type: 'scheduleRemove', ...NAMED, isMoved: true },
  { type: 'scheduleAdopt', ...SCHEDULE, isPaused: true, lastDueMs: TIME_MS, nextDueMs: TIME_MS + 7, waitingRuns: 2 },
  { type: 'scheduleSkip', ...NAMED, revision: 3, nextDueMs: TIME_MS },
  { type: 'historyBegin', id: 2 ** 50 },
  { type: 'restored' },
  { type: 'resume' },
  PRIORITY_TOPIC,
  {
    type: 'groupJoinClient',
    ...MEMBER,
    address: '10.0.0.7:40000',
    topics: ['orders'],
    strategy: 'byClients',
    sessionTimeoutMs: 10_000,
    retries: true,
  },
  { type: 'queuesLock', ...MEMBER, queues: [[1, 2]] },
  { type: 'queuesUnlock', ...MEMBER, queues: [[1, 2]], upToIndex: 77 },
  { type: 'queueLocksExpire', upToIndex: 77 },
  { type: 'featureLevelRaise', level: 8 },
];
const LEVEL_9: readonly Command[] = [
  { type: 'trim', position: 2 ** 30, expired: 2 ** 31, asOf: 77, cause: 'disk', isForced: true },
  { type: 'retain', topicId: 1, queueId: 2, from: 5, logTimesMs: [TIME_MS], cause: 'age', isForced: false },
  { type: 'backlogPolicySet', topic: 'orders', policy: 'drop' },
  { type: 'dropsReported', group: 'audit', topic: 'orders', messages: 3 },
  { type: 'dropsClear', group: 'audit' },
  { type: 'groupForget', group: 'audit', topicId: 1 },
  { type: 'deadLettersPurge', group: 'audit' },
  { type: 'offsetRewind', ...MEMBER, offsets: [[1, 2, 5, 9]] },
  { type: 'popRemove', ...POPPED, offset: 5 },
  { type: 'dedupRelease', keys: [[1, [1, 2, 3, 2 ** 31], '01'.repeat(16)]] },
  { type: 'featureLevelRaise', level: 9 },
];
const TIMER = {
  position: 2 ** 40,
  messageIndex: 3,
  level: 0,
  dueMs: TIME_MS,
  topicId: 1,
  timerPosition: 2 ** 41,
} as const;
const LEVEL_10: readonly Command[] = [
  {
    type: 'popTakeMany',
    group: 'audit',
    topicId: 1,
    invisibleMs: 60_000,
    takes: [[2, 5, 32]],
    picks: [[3, 9, [0, 3], [7]]],
  },
  { type: 'popAckRanges', group: 'audit', topicId: 1, ranges: [[2, 77, 5, 32]] },
  { type: 'popBackOff', ...POPPED, checkpoint: 77, from: 5, to: 9, invisibleMs: 1000 },
  {
    type: 'popRescueSome',
    ...POPPED,
    checkpoint: 77,
    from: 5,
    distances: [0, 3],
    invisibleMs: 60_000,
    attempts: 4,
    deaths: 3,
    phase: 1,
  },
  {
    type: 'popFail',
    receipt: ['audit', 1, 2, 77, 6],
    invisibleMs: 500,
    member: 'c@1',
    reason: 'Error: no such account',
  },
  { type: 'delayRun', ...TIMER },
  { type: 'backlogExpire', ...POPPED, from: 5, to: 9 },
  { type: 'timersMove', units: [2 ** 29, 2 ** 28, TIME_MS] },
  { type: 'workersRegister', group: 'audit', topicId: 1, begin: 'first' },
  { type: 'workersSeen', group: 'audit' },
  { type: 'groupBegan', group: 'audit', beginnings: [[1, 2, 5]] },
  FAIR_LIMIT,
  { type: 'delayCancelIn', ...TIMER },
  { type: 'deadLetterRemove', group: 'billing', offsets: [0, 2 ** 33] },
  { type: 'jobKeysSweep' },
  { type: 'sendBackLate', ...SENT_BACK, messages: [[5, -1, 0]] },
  { type: 'featureLevelRaise', level: 10 },
];
const LEVEL_11: readonly Command[] = [
  { type: 'popGiveUp', receipt: ['audit', 1, 2, 77, 6] },
  { type: 'trimLost', position: 2 ** 30, timers: [500_000, 6] },
  { type: 'popRemoveRuns', ...POPPED, runs: [[5, 32]] },
  FAIR_SWITCH,
  { type: 'superseded', handover: 3 },
  { type: 'reinstated', generation: 2 },
  { type: 'promoted', generation: 3, isSuspended: true },
  { type: 'troublesNote', rows: [[1, 'audit', 'paused', TIME_MS + 7, TIME_MS]] },
  {
    type: 'popNotes',
    group: 'audit',
    topicId: 1,
    kind: 'progress',
    notes: [[2, 77, 5, 'AB'.repeat(16), '{"page":7}']],
  },
  { type: 'queueMark', group: 'audit', topicId: 1 },
  { type: 'popRevoke', ...POPPED, offset: 5 },
  { type: 'featureLevelRaise', level: 11 },
];
const LEVEL_12: readonly Command[] = [
  { type: 'popExpire', ...POPPED, checkpoint: 77, invisibleUntilMs: TIME_MS },
  { type: 'thin', topicId: 1, queueId: 2, to: 9, wantedFrom: 5, cause: 'age' },
  {
    type: 'retainSome',
    topicId: 1,
    queueId: 2,
    from: 5,
    logTimesMs: [TIME_MS, TIME_MS + 1],
    cause: 'size',
    isForced: false,
    offsets: [5, 9],
    wantedFrom: 3,
  },
  {
    type: 'trimAbandoning',
    position: 2 ** 30,
    expired: 2 ** 31,
    asOf: 77,
    cause: 'disk',
    isForced: true,
    wanted: [65_538, 5],
  },
  { type: 'groupIsolationEnd', ...SENT_BACK, offset: 5 },
  { type: 'takenBack', generation: 2, keepsOffsets: true },
  { type: 'offsetsKept', term: 65_537 },
  { type: 'drillBegin' },
  {
    type: 'topicMerge',
    name: 'orders',
    incarnation: 2 ** 52,
    version: 4,
    places: [['a', 8, 4]],
    perm: 6,
    messageType: 'fifo',
    replication: 2,
    deleted: false,
    replaces: 78,
  },
  FOREIGN_TOPICS,
  { type: 'topicSeal', name: 'orders', incarnation: 2 ** 52, version: 4, purpose: 'drain', isLenient: true },
  { type: 'sealsPass', group: 'audit', seals: [[1, 4]], token: 2 ** 40 },
  { type: 'loanSet', topicId: 1, version: 4, group: 'audit', borrower: 'b', term: 3, serial: 9, isEnded: true },
  { type: 'resultsPacked', topic: '%RESULTS%large', from: 2 ** 30, to: 2 ** 31, count: 3 },
  { type: 'parcelPack', topicId: 1, to: 'b', above: 3, jobs: [[0, TIME_MS, 2 ** 40, Uint8Array.of(1, 2, 3)]] },
  { type: 'parcelAnnounce', topicId: 1, from: 'b', number: 4, ids: ['AB'.repeat(16)] },
  { type: 'parcelConfirm', topicId: 1, number: 4 },
  { type: 'formerHomesAdd', topicId: 1, brokerNames: ['b', 'c'], isLenient: true },
  { type: 'formerHomeDrop', topicId: 1, brokerName: 'b', sinceMs: TIME_MS },
  { type: 'duplicatesSet', holders: [['AB'.repeat(16), 'CD'.repeat(16)]] },
  { type: 'dedupAdopt', topicId: 1, keys: [[[1, 2, 3, 2 ** 31], 'AB'.repeat(16), TIME_MS]] },
  { type: 'popSleep', ...POPPED, checkpoint: 77, from: 5, to: 6, invisibleMs: 1000 },
  { type: 'resultsOpen', topic: '%RESULTS%', defaultBytes: 2 ** 30 },
  { type: 'popWake', ...POPPED, checkpoints: [77, 79], invisibleMs: 500 },
  { type: 'featureLevelRaise', level: 12 },
];
const LEVEL_13: readonly Command[] = [
  { type: 'delayLevelSlice', level: 2, from: 5, to: 9, units: [2 ** 40, 2 ** 40, TIME_MS], slices: [0, 0, 0, 3] },
  { type: 'timersSlice', isNear: true, units: [2 ** 41, 2 ** 40, TIME_MS], slices: [0, 1] },
  { type: 'featureLevelRaise', level: 13 },
];
const LEVEL_14: readonly Command[] = [
  {
    type: 'delayLevelPostpone',
    level: 2,
    from: 5,
    to: 9,
    position: 2 ** 40,
    dueMs: TIME_MS,
    cancelled: [2 ** 39],
    released: [2 ** 30, 1],
    asOf: 77,
    waitsMs: [0, 1_000, -1],
  },
  { type: 'transactionJoin', transaction: 2 ** 40 },
  { type: 'transactionPass', transaction: 2 ** 40, passing: 'AB'.repeat(16), passed: ['CD'.repeat(16)] },
  {
    type: 'popReviveMany',
    group: 'audit',
    topicId: 1,
    invisibleMs: 60_000,
    takes: [[0, 5, 4]],
    picks: [[1, 5, [0, 2], [3]]],
    revivals: [[2, 3, [77, 1 - 2 ** 53]]],
  },
  {
    type: 'popRelease',
    group: 'audit',
    topicId: 1,
    member: 'c@1',
    reasons: ['Error: no such account'],
    jobs: [[2, 77, 5, 1_000, 2, 0]],
  },
  {
    type: 'importRecord',
    topicId: 1,
    digest: 'ab'.repeat(16),
    startedMs: TIME_MS,
    layout: 7,
    isFinished: true,
    replaces: false,
  },
  { type: 'groupGiveUp', brokerName: 'b', isUndo: true },
  { type: 'topicPulled', topicId: 1 },
  { type: 'offsetStart', group: 'audit', offsets: [[1, 2, 2 ** 40, 0]] },
  { type: 'jobsReplace', checksum: 0xdead_beef, mayRemoveQueued: 5 },
  { type: 'jobCopiesRemove', group: 'audit', copies: [[1, 2, 2 ** 40]] },
  { type: 'orderKeep', group: 'audit', topicId: 1, order: 'key' },
  {
    type: 'scheduleAdoptWithRuns',
    ...SCHEDULE,
    isPaused: true,
    lastDueMs: TIME_MS,
    nextDueMs: TIME_MS + 9,
    waitingRuns: 2,
    recentRuns: [{ dueMs: TIME_MS + 1, number: 3 }],
  },
  { type: 'scheduleSetBy', ...SCHEDULE, nextDueMs: TIME_MS, topicVersion: 4 },
  { type: 'keyMoveSettle', topicId: 1, index: 77, asOf: 79 },
  { type: 'keyMoveArm', topicId: 1, version: 4 },
  { type: 'keyMoveHold', topicId: 1 },
  { type: 'featureLevelRaise', level: 14 },
];
const SAMPLES: ReadonlyMap<number, readonly Command[]> = new Map([
  [1, LEVEL_1],
  [2, LEVEL_2],
  [5, LEVEL_5],
  [6, LEVEL_6],
  [7, LEVEL_7],
  [8, LEVEL_8],
  [9, LEVEL_9],
  [10, LEVEL_10],
  [11, LEVEL_11],
  [12, LEVEL_12],
  [13, LEVEL_13],
  [14, LEVEL_14],
]);

describe('golden files', () => {
  test.each(PINNED_LEVELS)('commands of feature level %i are written and read as ever', (level) => {
    const samples = SAMPLES.get(level) as readonly Command[];
    const pinned = golden(
      `commands-${level}`,
      new Map(samples.map((command) => [command.type, encodeCommand(command)])),
    );
    expect([...pinned.values()].map((body) => decodeCommand(body))).toEqual(samples);
    const before = PINNED_LEVELS.findLast((one) => one < level) ?? 0;
    expect(samples.filter((command) => levelOf(command) > level || levelOf(command) <= before)).toEqual([]);
  });

  test('the range of skipped jobs is written and read as ever', () => {
    const command: Command = { type: 'popAckRanges', group: 'audit', topicId: 1, ranges: [[2, 77, 5, 4, true]] };
    const pinned = golden('skipped-range-14', new Map([[command.type, encodeCommand(command)]]));
    expect(decodeCommand(pinned.get(command.type) as Uint8Array)).toEqual(command);
  });

  test('a released level gets no further command', async () => {
    const files = globSync(join(import.meta.dirname, '../../../src/broker/**/commands.ts'));
    const modules: Record<string, Record<string, { level: number }>>[] = await Promise.all(
      files.map((file) => import(file)),
    );
    const tables = modules.flatMap((module) => Object.entries(module)).filter(([name]) => name.endsWith('_COMMANDS'));
    const definitions = tables.flatMap(([, table]) => Object.entries(table));
    const released = definitions.filter(([, { level }]) => level <= Math.max(...PINNED_LEVELS)).map(([type]) => type);

    // The two commands that wrap others belong to no feature.
    expect(new Set([...released, 'once', 'together'])).toEqual(
      new Set([...SAMPLES.values()].flat().map(({ type }) => type)),
    );
  });
});
