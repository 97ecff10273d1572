import { expect, test } from 'vitest';
import {
  type Cost,
  type Disks,
  type Facts,
  type Limits,
  type Log,
  plan,
} from '../../../../../src/broker/storage/retention/plan.ts';

/**
 * The log has ten segments of this size and an open one. Segment `n` ended at the time `n + 1`, and now is the time 11.
 */
const SEGMENT = 100;

/** Bytes in each segment, from the oldest on. */
type Contents = readonly number[];

interface Situation {
  readonly log?: Partial<Log>;
  readonly limits?: Partial<Limits>;
  readonly disks?: Partial<Disks>;
  readonly facts?: Partial<Facts>;
  readonly backlog?: Contents;
  readonly delayed?: Contents;
  readonly extended?: Contents;
  readonly cost?: Partial<Cost>;
}

const before = (contents: Contents | undefined, position: number): number =>
  (contents ?? []).slice(0, position / SEGMENT).reduce((a, b) => a + b, 0);

/** Answers the plan's questions. @returns the result in words, with positions in segments */
function outcome({ log, limits, disks, facts: more, backlog, delayed, extended, cost }: Situation): string {
  const trimPoints = Array.from({ length: 10 }, (_, n) => ({ position: (n + 1) * SEGMENT, logTimeMs: n + 1 }));
  let facts: Facts = {
    log: {
      ...{
        startPosition: 0,
        endPosition: 1_050,
        timeMs: 11,
        trimPoints,
        archivedPosition: Number.POSITIVE_INFINITY,
      },
      preservedPosition: Number.POSITIVE_INFINITY,
      bytesBetween: (from, to) => to - from,
      diskBytesBefore: (position) => position,
      isUnreferred: (position) => before(delayed, position) + before(extended, position) === 0 && cost === undefined,
      newestReferring: () => 0,
      hasDeliveredCopies: () => false,
      ...log,
    },
    limits: { retentionMs: 72, retentionBytes: 0, isAgeSuspended: false, ...limits },
    disks: {
      ...{ consumedBytes: 0, dueBytes: 0, isLimit: false, isFreeing: false, isFull: false },
      ...{ roomBytes: 1_000, stepRoomBytes: 1_000, smallestBytes: 2_500, ...disks },
    },
    isEarly: false,
    ...{
      consumedPosition: null,
      hasConsumedFailed: false,
      lacksProgressRoom: false,
      reaches: backlog === undefined ? 'none' : 'unknown',
      costs: [],
      ...more,
    },
  };
  for (let next = plan(facts); ; next = plan(facts)) {
    if (next.kind === 'wait') return `${next.reason} ${next.topic ?? ''}`.trim();
    if (next.kind === 'trim') {
      const { position, queuesFrom, cause, isForced, isOfConsumed, isStep, isOverdue, copies } = next;
      const notes = [
        isForced && 'forced',
        isOfConsumed && 'consumed',
        queuesFrom !== position && `queues from ${queuesFrom / SEGMENT}`,
        isStep && 'step',
        isOverdue && 'overdue',
        copies && `copies ${copies.bytes}`,
        copies?.abandonedBytes && `abandons ${copies.abandonedBytes}`,
      ];
      return [`${cause} ${position / SEGMENT}`, ...notes].filter(Boolean).join(', ');
    }
    if (next.kind === 'reaches') {
      const { upTo } = next;
      const reaches = trimPoints.map(({ position }) => {
        const copyBytes = before(backlog, position);
        return { position, freedBytes: position, copyBytes, units: copyBytes, hasSharedBatches: false };
      });
      facts = { ...facts, reaches: reaches.filter(({ position }) => position <= upTo) };
    } else {
      const bytes = {
        waitingBytes: before(delayed, next.position),
        extendedBytes: before(extended, next.queuesFrom),
        deliveredBytes: 0,
      };
      facts = {
        ...facts,
        costs: [
          ...facts.costs,
          {
            ...next,
            ...bytes,
            resultBytes: 0,
            unreadBytes: 0,
            surplusBytes: 0,
            waitingTopic: 'reminders',
            hasRows: true,
            hasSharedBatches: false,
            ...cost,
          },
        ],
      };
    }
  }
}

/** Four segments are too old. */
const OLD = { limits: { retentionMs: 6 } };
const DAY_MS = 86_400_000;
/** With a retention of three days, the oldest segments are so many days old. */
const aged = (days: number, segments = 10, more: Partial<Log> = {}): Situation => ({
  limits: { retentionMs: 3 * DAY_MS },
  log: { timeMs: days * DAY_MS + segments + 1, ...more },
});
const COPY_IN_SECOND: Partial<Log> = { hasDeliveredCopies: (from, to) => from <= 150 && to > 150 };
const CROWDED = { disks: { consumedBytes: 150 }, facts: { consumedPosition: 800 } };
const SHORT = { consumedBytes: 250, dueBytes: 100 };
const FULL = { ...SHORT, isFull: true, roomBytes: 80, stepRoomBytes: 120 };
const EARLY = { disks: { ...FULL, dueBytes: 300 }, facts: { isEarly: true }, delayed: [90, 90, 90] };
const times = (segments: number, bytes: number): Contents => new Array(segments).fill(bytes);

test.each<[string, Situation, string]>([
  ['a young log stays', {}, 'withinLimits'],
  ['age deletes whole segments', OLD, 'age 4'],
  ['a restored log does not age', { limits: { retentionMs: 6, isAgeSuspended: true } }, 'withinLimits'],
  ['age waits for the archive', { ...OLD, log: { archivedPosition: 50 } }, 'archive'],
  ['age waits for results to be packed', { ...OLD, log: { preservedPosition: 50 } }, 'results'],
  ['age deletes what is archived', { ...OLD, log: { archivedPosition: 250 } }, 'age 2'],
  [
    'retentionBytes does not wait for the archive',
    { limits: { retentionBytes: 800 }, log: { archivedPosition: 0 } },
    'size 3, forced',
  ],
  [
    'retentionBytes does not count unused tails',
    { limits: { retentionBytes: 800 }, log: { bytesBetween: (from, to) => (to - from) / 2 } },
    'withinLimits',
  ],
  ['reminders pin a log for one more retention', { ...aged(5), delayed: times(10, 70) }, 'delayedMessages reminders'],
  ['then they are copied', { ...aged(6, 1), delayed: times(10, 70) }, 'age 10, overdue, copies 700'],
  ['so is a backlog', { ...aged(6, 1), backlog: times(10, 70) }, 'age 10, overdue, copies 700'],
  ['but not in parts, if it exceeds a tenth of the volume', { ...aged(6), backlog: times(10, 80) }, 'backlog'],
  [
    'nor gigabytes on a large volume',
    { ...aged(6), backlog: times(10, 2 ** 28), disks: { smallestBytes: 2 ** 40, roomBytes: 2 ** 39 } },
    'backlog',
  ],
  ['nor on crowded disks', { ...aged(6), backlog: times(10, 70), disks: { consumedBytes: 1 } }, 'backlog'],
  [
    'copies of delivered messages are overdue after one retention, and the segments behind them are not',
    { ...aged(3, 10, COPY_IN_SECOND), delayed: times(10, 70) },
    'age 2, overdue, copies 140',
  ],
  [
    'so are batches of which only a part is needed',
    { ...aged(3), delayed: times(10, 70), cost: { hasSharedBatches: true } },
    'age 10, overdue, copies 700',
  ],
  ['crowded disks delete as many consumed segments as they need', CROWDED, 'disk 2, consumed'],
  ['crowded disks delete nothing unconsumed', { disks: { consumedBytes: 150 } }, 'unconsumed'],
  ['short disks do', { disks: SHORT }, 'disk 1'],
  [
    'a trim that is due goes before a consumed one that failed',
    { disks: SHORT, facts: { consumedPosition: 800, hasConsumedFailed: true } },
    'disk 1',
  ],
  ['the open segment is never deleted', { disks: FULL, log: { trimPoints: [] } }, 'noSegment'],
  ['no trim follows while files are being removed', { disks: { isFreeing: true } }, 'freeing'],

  ['a small backlog is copied', { ...OLD, backlog: [10, 10] }, 'age 4, copies 20'],
  ['a trim stops before a large backlog', { ...OLD, backlog: [0, 0, 100, 100] }, 'age 2'],
  ['a large backlog pins the log', { ...OLD, backlog: times(10, 90) }, 'backlog'],
  ['a limit deletes it', { limits: { retentionBytes: 800 }, backlog: times(10, 90) }, 'size 3, forced'],
  ['short disks trim beyond a backlog', { disks: SHORT, backlog: [100] }, 'disk 2, copies 100'],
  [
    'a backlog that does not fit is copied in steps',
    { ...OLD, backlog: [100, 100], disks: { roomBytes: 150 } },
    'age 1, step, copies 100',
  ],
  [
    'full disks step through a backlog of up to three quarters',
    { disks: FULL, backlog: times(7, 100) },
    'disk 1, step, copies 100',
  ],
  ['not through a larger one', { disks: FULL, backlog: times(8, 100) }, 'backlog'],
  [
    'but through one that garbage divides',
    { disks: FULL, backlog: [100, 100, 0, ...times(7, 100)] },
    'disk 1, step, copies 100',
  ],
  [
    'a backlog and delayed messages count together',
    { disks: FULL, backlog: times(10, 50), delayed: times(10, 30) },
    'backlog',
  ],
  [
    'and the larger part is named',
    { disks: FULL, backlog: times(10, 30), delayed: times(10, 50) },
    'delayedMessages reminders',
  ],

  ['delayed messages are copied', { ...OLD, delayed: [100, 100] }, 'age 4, copies 200'],
  ['not if that frees little', { ...OLD, delayed: [100, 100, 1] }, 'delayedMessages reminders'],
  ['not without rows', { ...OLD, delayed: [1], cost: { hasRows: false } }, 'relocationLimit'],
  [
    'copies that do not fit are made in steps',
    { ...OLD, delayed: [100, 100], disks: { roomBytes: 150 } },
    'age 1, queues from 4, step, copies 100',
  ],
  [
    'crowded disks step through delayed messages to consumed ones',
    { ...CROWDED, delayed: times(4, 100) },
    'disk 2, consumed, step, copies 200',
  ],
  ['not to unconsumed ones', { ...CROWDED, delayed: times(5, 100) }, 'delayedMessages reminders'],
  ['full disks step for a quarter of the log', { disks: FULL, delayed: times(7, 100) }, 'disk 1, step, copies 100'],
  ['not for less', { disks: FULL, delayed: times(8, 100) }, 'delayedMessages reminders'],
  ['not without room', { disks: { ...FULL, stepRoomBytes: 99 }, delayed: [100] }, 'delayedMessages reminders'],

  [
    'the log spares the bytes of recent deliveries',
    { ...OLD, cost: {}, log: { newestReferring: (at) => (at > 200 ? 900 : 0) } },
    'age 2, queues from 4, copies 0',
  ],
  ['and waits for them', { ...OLD, cost: {}, log: { newestReferring: () => 900 } }, 'recentDeliveries'],
  [
    'up to twice the retention',
    { limits: { retentionMs: 4 }, cost: { deliveredBytes: 5 }, log: { newestReferring: () => 900 } },
    'age 6, copies 5',
  ],

  ['a large extended retention pins the log', { ...OLD, extended: times(10, 90) }, 'extendedRetention'],
  ['full disks give it up', { disks: FULL, extended: times(10, 90) }, 'disk 1, copies 0, abandons 90'],
  [
    'but keep a small one beside delayed messages',
    { disks: FULL, delayed: [90], extended: [10] },
    'disk 1, step, copies 100',
  ],
  ['and one that narrow steps can copy', { disks: EARLY.disks, extended: times(4, 90) }, 'disk 1, step, copies 90'],
  [
    'unless each of them would delete more of a backlog',
    { disks: { ...EARLY.disks, isLimit: true }, extended: times(4, 90), backlog: times(4, 5) },
    'disk 3, forced, copies 0, abandons 270',
  ],
  [
    'a peak of another topic gives none up',
    { disks: FULL, backlog: [73, ...times(9, 95)], extended: times(10, 5) },
    'backlog',
  ],
  [
    'but it never blocks a backlog within the rule',
    { disks: FULL, backlog: times(10, 50), extended: times(10, 40) },
    'disk 1, copies 50, abandons 40',
  ],

  ['an early check makes a narrow step', EARLY, 'disk 1, step, copies 90'],
  ['but no trim that frees much', { ...EARLY, delayed: [10] }, 'freeing'],
  ['and none that gives anything up', { ...EARLY, extended: [40] }, 'freeing'],
  ['and none that is forced', { ...EARLY, disks: { ...EARLY.disks, isLimit: true } }, 'freeing'],
  [
    'and none that copies deliveries which a later one spares',
    { ...EARLY, log: { newestReferring: () => 100 } },
    'freeing',
  ],
])('%s', (_name, situation, expected) => {
  expect(outcome(situation)).toBe(expected);
});
