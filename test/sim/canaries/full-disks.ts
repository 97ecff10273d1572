import { LogWriter } from '../../../src/archive/restore/log-writer.ts';
import type { Task } from '../../../src/base/task.ts';
import { OffsetRuns } from '../../../src/broker/jobs/pop/state/offset-runs.ts';
import type { PlainCommand } from '../../../src/broker/state/commands.ts';
import { CopyCosts, type Survey } from '../../../src/broker/storage/retention/backlog/copy-costs.ts';
import { BacklogExpiry } from '../../../src/broker/storage/retention/backlog/expiry.ts';
import type { Backlog } from '../../../src/broker/storage/retention/backlog/state/backlogs.ts';
import { DiskGuard } from '../../../src/broker/storage/retention/disk-guard.ts';
import { GapPlanner, NO_PLANNED_GAPS } from '../../../src/broker/storage/retention/gaps/planner.ts';
import { GapTable } from '../../../src/broker/storage/retention/gaps/state/gap-table.ts';
import type { Cost } from '../../../src/broker/storage/retention/plan.ts';
import { EarlyEnds } from '../../../src/broker/storage/retention/state/early-ends.ts';
import { TrimCosts } from '../../../src/broker/storage/retention/trim-costs.ts';
import { Slicer } from '../../../src/broker/streams/pull/slices.ts';
import { Ring } from '../../../src/log/recovery/ring.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { Snapshots } from '../../../src/replica/snapshots/snapshots.ts';
import { FollowedLog } from '../../../src/standby/following/followed-log.ts';
import { quietWeeks } from '../full-disks/quiet-weeks.ts';
import { SEGMENT_BYTES } from '../full-disks/replica.ts';
import { fillDisks, keepEveryState, keepWithinRule, workInReserve } from '../full-disks/scenario.ts';
import { type Canary, patch, patchGetter, together } from './canary.ts';

const withOldJobs = (seed: number): Promise<void> => keepWithinRule(seed, 0, { hasHooks: true });

/** Changes the backlogs that gaps spare at apply. */
const spareOnly = (change: (backlogs: Backlog[]) => unknown[]) => () =>
  patch(
    GapTable.prototype,
    'backlogsIn',
    (original) =>
      function (this: GapTable, ...args: never[]) {
        return change(original.apply(this, args));
      },
  );

/** A standby appends at once, and deletes only after the snapshot of a trim. */
export const rushStandby = (): (() => void) =>
  together(
    patchGetter(FollowedLog.prototype, 'isFreeingSpace', () => false),
    patch(LogWriter.prototype, 'durable', () => () => Promise.resolve()),
    patch(Snapshots.prototype, 'leaderBeginsAt', () => () => {}),
  );

const erasing = (name: string, plant: Canary['plant']): Canary => ({
  name,
  breaks: 'a finished or removed message leaves the disks within 7 days',
  caughtBy: ['not erased'],
  scenario: (seed) => quietWeeks(seed),
  plant,
});

function* noRuns(): Task<number[]> {
  yield;
  return [];
}

export const FULL_DISK_CANARIES: readonly Canary[] = [
  {
    name: 'a backlog is copied only if all of it fits into the free space',
    breaks: 'sends go on while all that must be kept fits into its share of the volume',
    caughtBy: ['full for good'],
    scenario: (seed) => keepWithinRule(seed, 1),
    plant: () =>
      patch(
        CopyCosts.prototype,
        'survey',
        (original) =>
          async function (this: CopyCosts, ...args: never[]) {
            const survey = (await original.apply(this, args)) as Survey;
            return { ...survey, reaches: survey.reaches.filter(({ copyBytes }) => copyBytes <= SEGMENT_BYTES) };
          },
      ),
  },
  {
    name: 'expired messages of a stopped group pin the log',
    breaks: 'a full disk is never final: messages that no consumer would get are no backlog',
    caughtBy: ['full for good'],
    scenario: (seed) => fillDisks(seed, ['expired', 'expired', 'expired', 'expired']),
    plant: () => patch(BacklogExpiry.prototype, 'skipBefore', () => () => Promise.resolve(false)),
  },
  {
    name: 'workers stop at one free segment',
    breaks: 'a full disk is never final: consuming leads out of it',
    caughtBy: ['full for good'],
    scenario: (seed) => workInReserve(seed, 1.2),
    plant: () =>
      patch(
        DiskGuard.prototype,
        'admits',
        (original) =>
          function (this: DiskGuard, command: PlainCommand) {
            // While sends are refused, the room for copies is half of the free space.
            return (
              original.call(this, command) &&
              (command.type !== 'popTake' || !this.refusesSends || 2 * this.roomBytes >= SEGMENT_BYTES)
            );
          },
      ),
  },
  {
    name: 'relocated timers use up the rows that only a trim frees',
    breaks: 'a full disk is never final: delayed messages do not stop retention',
    caughtBy: ['full for good'],
    scenario: (seed) => fillDisks(seed, ['reminders']),
    plant: () =>
      patch(
        TrimCosts.prototype,
        'measure',
        (original) =>
          async function (this: TrimCosts, ...args: never[]) {
            const cost = (await original.apply(this, args)) as Cost;
            return { ...cost, hasRows: cost.waitingBytes === 0 };
          },
      ),
  },
  {
    name: 'a dead letter keeps its whole batch',
    breaks: 'sends go on while all that must be kept fits into its share of the volume',
    caughtBy: ['full for good'],
    scenario: (seed) => keepEveryState(seed, 0, { kept: ['dead', 'batch', 1 / 32] }),
    plant: () => patch(Slicer.prototype, 'only', () => () => null),
  },
  {
    name: 'a standby appends faster than it deletes',
    breaks: 'a standby with equal disks catches up',
    caughtBy: ['full for good'],
    scenario: (seed) => keepWithinRule(seed, 1, { hasStandby: true, isSlow: false }),
    plant: rushStandby,
  },
  erasing('segments never end', () => patch(Replica.prototype, 'endSegment', () => () => false)),
  erasing('a trim must always pay', () =>
    patch(
      DiskGuard.prototype,
      'check',
      (original) =>
        async function (this: DiskGuard) {
          const pressure: unknown = await original.call(this);
          // The allowance of an overdue trim is a share of this.
          this.smallestBytes = 0;
          return pressure;
        },
    ),
  ),
  erasing('the ring keeps its copies', () => patch(Ring.prototype, 'eraseCopiesBefore', () => () => Promise.resolve())),
  erasing('removed jobs are copied with their backlog', () => patch(GapTable.prototype, 'removedIn', () => noRuns)),
  {
    name: 'retentionBytes counts unused tails',
    breaks: 'a quiet log keeps its backlog',
    caughtBy: ['backlog deleted'],
    scenario: (seed) => quietWeeks(seed, true),
    plant: () => patch(EarlyEnds.prototype, 'bytesBetween', () => (from: number, to: number) => to - from),
  },
  {
    name: 'no gaps are made',
    breaks: 'sends go on while a few old jobs wait among finished ones',
    caughtBy: ['full for good'],
    scenario: withOldJobs,
    plant: () => patch(GapPlanner.prototype, 'plan', () => () => Promise.resolve(NO_PLANNED_GAPS)),
  },
  {
    name: 'gaps ignore a group',
    breaks: 'a job is deleted only when every group has finished it',
    caughtBy: ['drops miscounted', 'backlog deleted'],
    scenario: withOldJobs,
    plant: spareOnly((backlogs) => backlogs.slice(0, 1)),
  },
  {
    name: 'gaps ignore the waiting room',
    breaks: 'a job that waits for its key is kept',
    caughtBy: ['drops miscounted', 'backlog deleted'],
    scenario: withOldJobs,
    plant: spareOnly((backlogs) =>
      backlogs.map(({ from, popped }) => ({
        from,
        popped: popped && { cursor: popped.cursor, checkpoints: popped.checkpoints, waiting: new OffsetRuns() },
      })),
    ),
  },
  {
    name: 'snapshots omit gaps',
    breaks: 'a restarted replica reads across gaps',
    caughtBy: ['gaps lost'],
    scenario: withOldJobs,
    plant: () => patch(GapTable.prototype, 'unpack', () => () => {}),
  },
];
