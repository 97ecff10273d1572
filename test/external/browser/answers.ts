import type { JobHistory } from '../../../src/client/admin/job-history.ts';
import type { Actions } from '../../../src/dashboard/api/actions.ts';
import type { PageBase, Plot, Rows } from '../../../src/dashboard/api/common.ts';
import type { DeadLetterRow } from '../../../src/dashboard/api/dead-letters.ts';
import type { GroupRow } from '../../../src/dashboard/api/groups.ts';
import type { JobRow } from '../../../src/dashboard/api/jobs.ts';
import type { MessageContent, MessageRow } from '../../../src/dashboard/api/messages.ts';
import type { Pages } from '../../../src/dashboard/api/pages.ts';
import type { ScheduleRow, TopicRow } from '../../../src/dashboard/api/topics.ts';
import type { JobState } from '../../../src/protocol/operations/jobs.ts';

/** Text that a page must not take for markup, lines or a direction. */
export const HOSTILE = '<img src=x onerror="document.title=1">\n\u202Egnp.exe & "שלום"';
export const LONG = `eu-central-1.production.checkout-${'very-'.repeat(12)}long-name`;
/** Larger than the integers that JavaScript has. */
export const BODY = '{"id":9007199254740993,"html":"<b>bold</b>",\n "greeting":"مرحبا"}';

const NOW = Date.UTC(2026, 11, 24, 3, 12, 7);
const MINUTE = 60_000;

const BASE: PageBase = {
  nowMs: NOW,
  isFilling: false,
  ageMs: 400,
  failed: [],
  allowed: [
    'previewReset',
    'previewRestore',
    'reset',
    'previewSkip',
    'skipMessage',
    'previewReplay',
    'replay',
    'previewRun',
    'runJob',
    'rerunJob',
    'runRetries',
    'removeJob',
    'endJob',
    'previewRemove',
    'removeJobs',
    'previewEnd',
    'endJobs',
    'previewRemoveDead',
    'removeDead',
    'cancelDelayed',
    'transferLeadership',
    'setGroupSettings',
    'pauseGroup',
    'resumeGroup',
    'limitGroup',
    'setFairness',
    'setKeyControls',
    'changeSchedule',
    'createTopic',
    'addQueues',
    'sendMessage',
    'previewDeleteTopic',
    'deleteTopic',
  ],
  user: null,
};

function list<T>(rows: readonly T[], sort: string, order: 'asc' | 'desc' = 'desc'): Rows<T> {
  return { rows, matching: rows.length, total: rows.length, page: 1, pages: 1, sort, order };
}

const ON_TIME = { topic: 'orders', brokerName: 'a', state: 'active', overdueMs: 0, problem: null } as const;
const SCHEDULES: readonly ScheduleRow[] = [
  {
    ...ON_TIME,
    name: 'reminders',
    topic: 'mails',
    times: 'every 2m',
    state: 'overdue',
    lastMs: NOW - 8 * MINUTE,
    nextMs: NOW - 6 * MINUTE,
    overdueMs: 6 * MINUTE,
    problem: 'the disks of broker group a are full',
  },
  {
    ...ON_TIME,
    name: 'nightly',
    times: '0 5 * * * (Europe/Berlin)',
    lastMs: NOW - 1_392 * MINUTE,
    nextMs: NOW + 48 * MINUTE,
  },
  { ...ON_TIME, name: LONG, times: '@weekly (UTC)', state: 'paused', lastMs: null, nextMs: null },
];

/** An hour, with a gap. */
function plot(...series: readonly (readonly [string, (part: number) => number])[]): Plot {
  const times = Array.from({ length: 240 }, (_, at) => NOW - (239 - at) * 15_000);
  return {
    timesMs: times,
    series: series.map(([label, value]) => ({
      label,
      values: times.map((_, at) => (at > 90 && at < 100 ? null : Math.round(value(at / 240)))),
    })),
  };
}

const GROUPS: readonly GroupRow[] = [
  { group: 'billing', lag: 12_400, oldestMs: 6 * MINUTE, trend: 'rising', members: 3, deadLetters: 2 },
  { group: HOSTILE, lag: 310, oldestMs: 42_000, trend: 'falling', members: 0, deadLetters: 0 },
  { group: LONG, lag: 18, oldestMs: 900, trend: 'steady', members: 12, deadLetters: null },
  { group: 'mail', lag: 0, oldestMs: 0, trend: 'steady', members: 2, deadLetters: 0 },
];

const PLACES = ['a', 'b', 'c', 'd', 'e'].map((brokerName) => ({ brokerName, isClosed: brokerName === 'e' }));

const TOPICS: readonly TopicRow[] = [
  {
    topic: 'orders',
    messagesPerS: 1_250,
    groups: 3,
    largestLag: 12_400,
    queues: 24,
    brokerGroups: PLACES,
    messages: 5_310_022,
    permission: 'rw',
    system: false,
  },
  {
    topic: HOSTILE,
    messagesPerS: 3.4,
    groups: 1,
    largestLag: 310,
    queues: 8,
    brokerGroups: PLACES.slice(0, 1),
    messages: 9_120,
    permission: 'r',
    system: false,
  },
  {
    topic: LONG,
    messagesPerS: null,
    groups: null,
    largestLag: null,
    queues: 8,
    brokerGroups: PLACES.slice(0, 2),
    messages: 0,
    permission: 'rw',
    system: false,
  },
];

export const MESSAGE: MessageRow = {
  msgId: '0A1B2C3D4E5F60718293A4B5C6D7E8F9',
  topic: 'orders',
  brokerName: 'a',
  queueId: 3,
  offset: 812,
  storedMs: NOW - 3 * MINUTE,
  tag: 'created',
  keys: ['o-4711', HOSTILE],
  orderingKey: 'customer-7',
  attempts: 0,
  size: 2_048,
  bodyStart: {
    text: `{"order": 4711,\n"note": "${HOSTILE}", "items": [{"sku": "A-100", "count": 2}`,
    isBinary: false,
    cut: true,
  },
  dueMs: null,
  consumers: [
    { group: 'billing', state: 'committed', before: 0 },
    { group: 'mail', state: 'waiting', before: 40 },
    { group: 'audit', state: 'waiting', before: 0 },
    { group: HOSTILE, state: 'unknown', before: 0 },
  ],
};

const JOBS: readonly JobState[] = [
  { group: 'audit', state: 'inProgress', attempts: 2, consumer: 'web-2@1' },
  {
    group: 'billing',
    state: 'deadLetter',
    attempts: 16,
    reason: HOSTILE,
    letter: { brokerName: 'a', offset: 101, replays: 0 },
  },
  { group: 'mail', state: 'waiting', before: 40 },
  { group: 'shipping', state: 'finished' },
  { group: 'webhooks', state: 'retrying', attempts: 3, dueAtMs: NOW + MINUTE },
];

const STACK = `    at priceOf (file:///srv/app/${LONG}/billing.js:12:7)\ncaused by\n    at connect (${HOSTILE})`;

export const HISTORY: JobHistory = {
  isComplete: true,
  events: [
    { type: 'added', timeMs: NOW - 1_500 * MINUTE, dueAtMs: NOW - 9 * MINUTE },
    { type: 'started', timeMs: NOW - 9 * MINUTE, attempt: 1, consumer: 'web-1@7' },
    { type: 'log', timeMs: NOW - 9 * MINUTE, attempt: 1, text: 'charging order 4711' },
    { type: 'log', timeMs: NOW - 9 * MINUTE, attempt: 1, text: HOSTILE },
    {
      type: 'failed',
      timeMs: NOW - 9 * MINUTE + 420,
      attempt: 1,
      durationMs: 420,
      consumer: 'web-1@7',
      dueAtMs: NOW + MINUTE,
      reason: 'Error: status 503; caused by Error: connection refused',
      stack: STACK,
    },
    { type: 'hastened', timeMs: NOW - 8 * MINUTE, by: 'ann' },
    { type: 'started', timeMs: NOW - 8 * MINUTE, attempt: 2, consumer: LONG },
    { type: 'lost', timeMs: NOW - 7 * MINUTE, attempt: 2, durationMs: MINUTE },
    { type: 'started', timeMs: NOW - 7 * MINUTE, attempt: 3, consumer: HOSTILE },
    { type: 'deadLetter', timeMs: NOW - 7 * MINUTE, attempt: 3, durationMs: 12, reason: HOSTILE, stack: STACK },
  ],
};

const CONTENT: MessageContent = {
  text: BODY,
  base64: null,
  cut: false,
  fault: null,
  properties: { origin: 'web', remark: HOSTILE },
};

function letter(at: number): DeadLetterRow {
  return {
    brokerName: 'a',
    offset: 100 + at,
    msgId: `0A1B2C3D4E5F60718293A4B5C6D7E8${(16 + at).toString(16).toUpperCase()}`,
    diedMs: NOW - (14 + 9 * at) * MINUTE,
    topic: at === 3 ? null : 'orders',
    tag: null,
    keys: [at === 1 ? HOSTILE : `o-${4_711 + at}`],
    dedupKey: null,
    orderingKey: at === 1 ? HOSTILE : null,
    size: 1_900,
    bodyStart: at === 2 ? { text: '1f 8b 08 00', isBinary: true, cut: false } : MESSAGE.bodyStart,
    attempts: 17,
    replays: at === 2 ? 1 : 0,
    lastReplayMs: at === 2 ? NOW - 2 * MINUTE : null,
    reason:
      at === 4 ? null : `TypeError: Cannot read properties of undefined (reading 'price')${at === 1 ? HOSTILE : ''}`,
    member: at === 4 ? null : 'web-2@1',
  };
}

function retry(at: number): JobRow {
  const { msgId, keys, bodyStart, reason, member: worker } = letter(at);
  const labels = {
    keys: at === 3 ? [] : keys,
    tag: 'paid',
    orderingKey: at === 5 ? 'customer-7' : null,
    priority: null,
    bodyStart,
  };
  return {
    msgId,
    brokerName: 'a',
    offset: at,
    ...labels,
    sinceMs: NOW - 9 * MINUTE,
    attempts: 3,
    dueMs: NOW + at * MINUTE,
    worker,
    reason,
  };
}

const DEAD_LETTERS = Array.from({ length: 6 }, (_, at) => letter(at));

/** An answer for each page. Tests change parts of it. */
const BUSY_KEY = {
  unfinished: 1_205,
  waiting: 1_200,
  inProgress: 5,
  retrying: 0,
  oldestAgeMs: 45_000,
  heldBy: 'concurrency',
  isKeyless: false,
  brokerName: 'a',
  queueId: 3,
  offset: 812,
} as const;

export const ANSWERS: Pages = {
  queues: {
    ...BASE,
    matching: 2,
    total: 2,
    page: 1,
    pages: 1,
    sort: 'rank',
    order: 'asc',
    troubled: 1,
    rows: ['<b>mails</b>', 'a-queue-with-a-very-long-name-'.repeat(4)].map((group, rank) => ({
      group,
      rank,
      topics: [group],
      brokerGroups: PLACES.slice(3 * rank),
      trouble: rank === 0 ? { kind: 'failingWorker', topic: group, forMs: 125 * MINUTE, worker: '<img>' } : null,
      isJudged: true,
      heldBy: null,
      waiting: 1_204_000,
      dependent: 0,
      inProgress: 64,
      retrying: 12_000,
      delayed: null,
      deadLetters: 0,
      workers: 3,
      finishedPerMin: 240_000,
      failedPerMin: 30_000,
      finished: [30_000, 50_000],
      failed: [0, 10_000],
    })),
  },
  overview: {
    ...BASE,
    problems: [
      {
        kind: 'noLeader',
        severity: 'bad',
        title: 'No leader',
        object: 'b',
        link: { page: 'brokers', name: 'b' },
        forMs: 2 * MINUTE,
        remedy: 'Start the replicas that are down: two of three elect a leader.',
      },
      {
        kind: 'consumerLag',
        severity: 'warning',
        title: 'Consumer group is behind',
        object: 'billing',
        link: { page: 'group', name: 'billing' },
        forMs: 6 * MINUTE,
        remedy: 'One queue holds 98% of the lag. Look at its owner.',
      },
      {
        kind: 'diskHigh',
        severity: 'warning',
        title: 'Disk nearly full',
        object: 'a-1',
        link: null,
        forMs: 7_700,
        mayBeOlder: true,
        remedy: 'Add space.',
      },
    ],
    checked: [],
    advice: ['4 workers in a row have died or frozen with one job. `ledgermq group explain <b>mails</b>` names it.'],
    refusals: [],
    handlerErrors: [],
    toWatch: GROUPS.slice(0, 2).map((row, at) => ({
      ...row,
      cause: at === 0 ? 'One queue holds 98% of the lag: orders a/3.' : null,
    })),
    watched: 7,
    brokerGroups: [
      {
        brokerName: 'a',
        leader: 1,
        votersUp: 3,
        voters: 3,
        diskUsed: 0.41,
        diskSpace: { freeBytes: 295e9, totalBytes: 500e9 },
        sends: { count: 48_200, p99Ms: 7, failed: 12, refused: [{ code: 'BUSY', count: 12 }] },
      },
      {
        brokerName: 'b',
        leader: null,
        votersUp: 1,
        voters: 3,
        diskUsed: 0.83,
        diskSpace: { freeBytes: 85e9, totalBytes: 500e9 },
        sends: null,
      },
      {
        brokerName: 'c',
        leader: 2,
        votersUp: 2,
        voters: 3,
        diskUsed: null,
        diskSpace: null,
        sends: { count: 0, p99Ms: 0, failed: 0, refused: [] },
      },
    ],
    topics: 3,
    groups: 4,
    lag: 12_728,
    deadLetters: 6,
    messagesPerS: 1_253,
    traffic: plot(['stored', (part) => 1_200 + 300 * Math.sin(9 * part)]),
  },
  groups: { ...BASE, ...list(GROUPS, 'oldestMs') },
  group: {
    ...BASE,
    group: 'billing',
    lag: 12_400,
    oldestMs: 6 * MINUTE,
    trend: 'rising',
    deadLetters: 2,
    retries: 14,
    recentRetries: 35,
    strategy: 'average',
    cause: 'One queue holds 98% of the lag: orders a/3, owned by web-2@1.',
    controls: null,
    refusals: [],
    handlerErrors: [],
    filters: [{ topic: 'orders', text: `tags paid || ${HOSTILE}, and SQL amount > 100` }],
    blockedAt: { topic: 'orders', brokerName: 'a', queueId: 3, offset: 812 },
    busiestKeys: [
      {
        topic: 'orders',
        keys: [HOSTILE, LONG, 'c', 'd', 'e', null].map((key) => ({ ...BUSY_KEY, key })),
        keyCount: 300,
        unread: 0,
      },
    ],
    members: [
      { member: 'web-2@1', address: '10.0.0.7:51044', topics: ['orders'], queues: 8, lag: 12_210 },
      { member: 'web-1@1', address: '10.0.0.6:40112', topics: ['orders'], queues: 8, lag: 190 },
      { member: HOSTILE, address: '10.0.0.8:33210', topics: ['orders', LONG], queues: 8, lag: 0 },
    ],
    memberCount: 3,
    pop: null,
    brokerGroups: PLACES.slice(0, 2),
    topics: ['orders'],
    queues: list(
      [
        {
          topic: 'orders',
          brokerName: 'a',
          queueId: 3,
          owner: 'web-2@1',
          address: '10.0.0.7:51044',
          committed: 812,
          end: 13_022,
          lag: 12_210,
          oldestMs: 6 * MINUTE,
        },
        {
          topic: 'orders',
          brokerName: 'a',
          queueId: 1,
          owner: 'web-1@1',
          address: '10.0.0.6:40112',
          committed: 12_830,
          end: 13_020,
          lag: 190,
          oldestMs: 4_200,
        },
        {
          topic: 'orders',
          brokerName: 'b',
          queueId: 0,
          owner: null,
          address: null,
          committed: null,
          end: 9,
          lag: 9,
          oldestMs: null,
        },
        {
          topic: 'orders',
          brokerName: 'a',
          queueId: 0,
          owner: HOSTILE,
          address: '10.0.0.8:33210',
          committed: 13_001,
          end: 13_001,
          lag: 0,
          oldestMs: 0,
        },
      ],
      'lag',
    ),
    history: plot(['lag', (part) => 400 + 12_000 * part * part]),
    pace: {
      overMs: 60_000,
      arrivedPerS: 1_240,
      finishedPerS: 1_233,
      handlingMs: null,
      waitMs: 10_100,
      backlog: 12_400,
      goneInMs: null,
    },
    rates: plot(
      ['arrived', (part) => 1_200 + 300 * Math.sin(9 * part)],
      ['ended', (part) => 1_250 - 400 * part * part],
    ),
    times: plot(['wait', (part) => 300 + 9_800 * part * part]),
  },
  jobs: {
    ...BASE,
    topic: 'orders',
    state: 'retrying',
    counts: { waiting: 12_345, inProgress: 1, retrying: 54, delayed: 40_200, deadLetter: 0 },
    areCountsComplete: false,
    isReadable: true,
    rows: Array.from({ length: 6 }, (_, at) => retry(at)),
    next: 'more',
  },
  times: {
    ...BASE,
    isReadable: true,
    sinceMs: NOW - 125 * MINUTE,
    jobs: 10_000,
    tagCount: 1_204,
    rows: ['invoice', HOSTILE, null, LONG].map((tag, at) => ({
      tag,
      jobs: 4_000 - 1_000 * at,
      waitedMs: { median: 12, p95: 4_200, max: 150 * MINUTE },
      durationMs: { median: 340, p95: 31_000, max: 7 * MINUTE },
    })),
  },
  events: { ...BASE, isReadable: true, rows: [] },
  parts: { ...BASE, rows: [], total: 0, page: 1, pages: 1, isComplete: true },
  failures: {
    ...BASE,
    searched: 54,
    isComplete: true,
    errors: [
      { text: "TypeError: Cannot read properties of undefined (reading '…')", count: 50, value: 'TypeError: …' },
      { text: HOSTILE, count: 4, value: HOSTILE },
    ],
    workers: [
      { text: 'web-2@1', count: 53, value: 'web-2@1' },
      { text: LONG, count: 1, value: LONG },
    ],
  },
  topics: { ...BASE, ...list(TOPICS, 'messagesPerS') },
  schedules: { ...BASE, ...list(SCHEDULES, 'nextMs', 'asc') },
  topic: {
    ...BASE,
    topic: 'orders',
    system: false,
    permission: 'rw',
    messageType: 'normal',
    brokerGroups: PLACES,
    isUnordered: true,
    openTransactions: 12,
    delayed: { messages: 40_200, isComplete: false },
    refusals: [
      {
        code: 'NO_PERMISSION',
        topic: 'orders',
        group: '',
        user: 'shop',
        count: 412,
        isOngoing: true,
        isTraffic: true,
        agoMs: 800,
        operation: 'send',
        client: HOSTILE,
        detail: HOSTILE,
      },
    ],
    handlerErrors: [{ group: 'invoices', topic: 'orders', client: 'web-9', reason: HOSTILE, agoMs: 2_000 }],
    dedup: { keys: 48_210, maxKeys: 800_000, duplicates: 1_734 },
    findings: [
      { title: 'Unanswered transactions', remedy: `The producer group ${HOSTILE} has not ended 12 transactions.` },
    ],
    replication: 'topicMinimum',
    messages: 5_310_022,
    messagesPerS: 1_250,
    groups: GROUPS.map(({ group, lag, oldestMs, members }) => ({ group, lag, oldestMs, members })),
    queues: list(
      Array.from({ length: 8 }, (_, queueId) => ({
        brokerName: 'a',
        queueId,
        start: 120,
        end: 13_022 - queueId,
        messages: 12_902 - queueId,
        messagesPerS: 160 - 20 * queueId,
      })),
      'messagesPerS',
    ),
    history: plot(['stored', (part) => 1_200 + 300 * Math.sin(9 * part)]),
  },
  messages: {
    ...BASE,
    rows: [{ ...MESSAGE, jobs: JOBS }],
    searched: [
      { brokerName: 'a', complete: true },
      { brokerName: 'b', complete: false },
    ],
    next: null,
  },
  message: {
    ...BASE,
    message: MESSAGE,
    knowsGroups: true,
    jobs: { groups: JOBS, hasMore: false },
    bornMs: NOW - 3 * MINUTE - 12,
    content: CONTENT,
  },
  deadLetters: {
    ...BASE,
    group: 'billing',
    groups: [{ group: 'billing', deadLetters: 6 }],
    filter: {},
    rows: DEAD_LETTERS,
    total: 6,
    next: null,
  },
  deadLetter: {
    ...BASE,
    group: 'billing',
    letter: DEAD_LETTERS[1] as DeadLetterRow,
    reason: `TypeError: Cannot read properties of undefined (reading 'price')\n    at priceOf (billing.js:12:7)\n${HOSTILE}`,
    history: HISTORY,
    origin: { topic: 'orders', brokerName: 'a', queueId: 3, offset: 640 },
    content: CONTENT,
  },
  brokers: {
    ...BASE,
    ...list(
      [
        {
          brokerName: 'b',
          replicaId: 2,
          address: '10.0.1.2:7460',
          role: 'down',
          behind: null,
          silentMs: 130_000,
          diskUsed: null,
          logBytes: null,
          logDiskBytes: null,
          diskSpace: null,
          diskFull: false,
          bytesPerS: 1_210_000,
          featureLevel: null,
          healthy: false,
          fault: 'does not answer',
          canLead: false,
        },
        {
          brokerName: 'a',
          replicaId: 3,
          address: '10.0.0.3:7460',
          role: 'follower',
          behind: 18_220,
          silentMs: 80,
          diskUsed: 0.93,
          logBytes: 812e9,
          logDiskBytes: 23e9,
          diskSpace: { freeBytes: 35e9, totalBytes: 500e9 },
          diskFull: false,
          bytesPerS: 1_210_000,
          featureLevel: 7,
          healthy: false,
          fault: '18,220 entries behind',
          canLead: false,
        },
        {
          brokerName: 'a',
          replicaId: 1,
          address: '10.0.0.1:7460',
          role: 'leader',
          behind: 0,
          silentMs: 0,
          diskUsed: 0.41,
          logBytes: 812e9,
          logDiskBytes: 23e9,
          diskSpace: { freeBytes: 295e9, totalBytes: 500e9 },
          diskFull: false,
          bytesPerS: 1_210_000,
          featureLevel: 7,
          healthy: true,
          fault: null,
          canLead: true,
        },
        {
          brokerName: 'a',
          replicaId: 2,
          address: '10.0.0.2:7460',
          role: 'follower',
          behind: 0,
          silentMs: 60,
          diskUsed: 0.41,
          logBytes: 812e9,
          logDiskBytes: 23e9,
          diskSpace: { freeBytes: 295e9, totalBytes: 500e9 },
          diskFull: false,
          bytesPerS: 1_210_000,
          featureLevel: 7,
          healthy: true,
          fault: null,
          canLead: true,
        },
      ],
      'healthy',
      'asc',
    ),
  },
  search: {
    ...BASE,
    hits: [
      { kind: 'group', name: 'billing' },
      { kind: 'topic', name: HOSTILE },
    ],
    messageId: null,
  },
};

/** An answer for each action. */
export const ACTION_ANSWERS: { readonly [A in keyof Actions]: Actions[A]['answer'] } = {
  previewReset: {
    queues: [
      { brokerName: 'a', queueId: 3, from: 812, to: 13_022, repeats: 0, skips: 12_210 },
      { brokerName: 'a', queueId: 1, from: 12_830, to: 13_020, repeats: 0, skips: 190 },
    ],
    repeats: 0,
    skips: 12_400,
    filter: null,
    retrying: 0,
    members: 3,
    failed: [],
  },
  previewRestore: {
    queues: [{ brokerName: 'a', queueId: 3, from: 13_100, to: 812, repeats: 12_288, skips: 0 }],
    repeats: 12_288,
    skips: 0,
    filter: null,
    retrying: 0,
    members: 3,
    failed: [],
  },
  previewSkip: { hasOwner: true, mayRepeat: 0 },
  skipMessage: { moved: 1, restore: [{ brokerName: 'a', queueId: 3, from: 813, to: 812 }], kept: [], failed: [] },
  reset: { moved: 2, restore: [{ brokerName: 'a', queueId: 3, from: 13_022, to: 812 }], kept: [], failed: [] },
  previewReplay: {
    count: 2,
    again: 0,
    letters: [{ brokerName: 'a', offset: 101, replays: 0 }],
    topics: [{ topic: 'orders', count: 2, groups: ['billing', 'mail', HOSTILE] }],
    refused: [],
    next: null,
  },
  replay: {
    replayed: [{ brokerName: 'a', offset: 100, to: { topic: 'orders', brokerName: 'a', queueId: 3, offset: 13_100 } }],
    refused: [],
  },
  previewRun: {
    places: Array.from({ length: 2_250 }, (_, offset) => ({ brokerName: 'a', queueId: 0, offset })),
    next: null,
  },
  rerunJob: { message: 'The job is added again, with the id 0A1B2C3D4E5F60718293A4B5C6D7E8FA.' },
  runJob: { message: 'The job can run now.' },
  runRetries: { started: 54, failed: [] },
  removeJob: { message: 'The job is removed.' },
  endJob: { message: 'The job is removed.' },
  previewRemove: {
    jobs: Array.from({ length: 1_200 }, (_, offset) => ({ brokerName: 'a', place: [NOW, 0, offset] })),
    next: null,
  },
  removeJobs: { removed: 190, failed: [] },
  previewEnd: { jobs: 1_250, running: 3 },
  endJobs: { removed: 1_251 },
  previewRemoveDead: { letters: [{ brokerName: 'a', offset: 100, replays: 0 }], next: null },
  removeDead: { removed: 1, failed: [] },
  cancelDelayed: { message: 'The message will not be delivered.' },
  setGroupSettings: { message: 'The settings of billing are saved.' },
  pauseGroup: { message: 'billing is paused until it is resumed.' },
  resumeGroup: { message: 'billing is resumed.' },
  changeSchedule: { message: 'The schedule nightly is paused.' },
  limitGroup: { message: 'billing is limited on orders.' },
  setKeyControls: { message: 'The key is paused in billing, and its limit is saved.' },
  setFairness: { message: 'The keys of orders take turns in billing.' },
  transferLeadership: { message: 'Replica 2 leads a.' },
  sendMessage: { message: 'The message is stored in orders.', msgId: '0'.repeat(32), isReadable: true },
  createTopic: { message: 'Created orders.' },
  addQueues: { message: 'Topic orders has 16 queues.' },
  previewDeleteTopic: {
    messages: 5_310_022,
    delayed: 0,
    inTransactions: 0,
    schedules: 0,
    stamp: 'counted',
    groups: [{ group: 'billing', lag: 12_400, oldestMs: 6 * MINUTE, members: 3 }],
  },
  deleteTopic: { message: 'Deleted orders.' },
};
