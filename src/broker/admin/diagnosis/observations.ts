import type { Clock } from '../../../io/clock.ts';
import type { OldBacklog } from '../../../protocol/operations/backlogs.ts';
import type { HandlerError } from '../../../protocol/operations/diagnosis.ts';
import { AttemptTable } from '../../jobs/health/attempts.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { RefusalTable } from '../../requests/refusals/refusal-table.ts';
import type { Wait } from '../../storage/retention/plan.ts';
import type { GroupState } from '../../streams/groups/state/groups.ts';
import { SkippedStarts } from '../../streams/offsets/skipped-starts.ts';
import { Episodes } from './episodes.ts';
import { FilterWatch } from './filter-watch.ts';
import { MemberFilters } from './member-filters.ts';

/** These three are the pauses that end an episode. A producer that is throttled tries again within seconds. */
const THROTTLED_QUIET_MS = 30_000;
/** A worker pops again within this time, unless all its handlers are slow. */
const UNFAIR_QUIET_MS = 60_000;
/** A failure is reported for as long as a dead letter counts as new. */
const FAILED_QUIET_MS = 600_000;

/**
 * What the services have seen that may explain a problem. `DiagnosisService`, the health of job queues, metrics and the
 * texts of refusals read it. It is in memory only, and never decides whether a request succeeds. Nearly all of it is
 * dropped when the leadership ends.
 */
export class Observations implements Lifecycle {
  readonly filters: FilterWatch;
  memberFilters = new MemberFilters();
  /** Counts of the handlers' attempts, for the health of job queues and streams. */
  attempts: AttemptTable = new AttemptTable();
  readonly refusals: RefusalTable;
  /** The errors that consumers have reported, by consumer group and topic. */
  readonly handlerErrors: Episodes<Omit<HandlerError, 'agoMs'>>;
  /** Sends that a quota has refused. */
  readonly throttled: Episodes<{ readonly topic: string; readonly cause: string }>;
  /** Transactions that were rolled back after their last check. */
  readonly discarded: Episodes<{ readonly topicId: number; readonly producerGroup: string }>;
  /** Consumer groups that have got dead letters. */
  readonly deaths: Episodes<string>;
  /** Pops of fair groups that were served without fairness, because their consumers ask for order by queue. */
  readonly unfair: Episodes<{ readonly group: string; readonly topic: string }>;
  /** Lasting faults that have been logged. Only the first event of an episode is written to the log. */
  readonly warned: Episodes<null>;
  readonly skipped = new SkippedStarts();
  /** The backlogs that `BacklogWatch` has last found to be old. */
  oldBacklogs: readonly OldBacklog[] = [];
  /** Why the last check of retention did not trim the log; null: it did, or there was none. */
  retentionWait: Wait | null = null;
  /** Retention is copying messages for a trim. */
  isRelocating = false;
  /** Retention's last trim was only a step towards its target, so more copies follow. */
  isStepping = false;
  /** At their last measurement, the disks had no room for pops. */
  disksStopWorkers = false;
  /** Expired messages that consumers have skipped. */
  expired = new WeakMap<GroupState, number>();
  /** Messages that a group's tags or expression have skipped. */
  filtered = new WeakMap<GroupState, number>();

  constructor(clock: Clock) {
    this.filters = new FilterWatch(clock);
    this.throttled = new Episodes(clock, THROTTLED_QUIET_MS);
    this.discarded = new Episodes(clock, FAILED_QUIET_MS);
    this.handlerErrors = new Episodes(clock, FAILED_QUIET_MS);
    this.deaths = new Episodes(clock, FAILED_QUIET_MS);
    this.unfair = new Episodes(clock, UNFAIR_QUIET_MS);
    this.warned = new Episodes(clock, FAILED_QUIET_MS);
    this.refusals = new RefusalTable(clock);
  }

  countFiltered(group: GroupState | undefined, messages: number): void {
    if (group !== undefined) this.filtered.set(group, (this.filtered.get(group) ?? 0) + messages);
  }

  /** An error may quote its job, and its report does not name the job. So each removal drops all errors of the group. */
  jobsRemoved(group: string): void {
    this.handlerErrors.drop((error) => error.group === group);
  }

  leadershipLost(): void {
    for (const each of [
      this.filters,
      this.throttled,
      this.discarded,
      this.handlerErrors,
      this.deaths,
      this.unfair,
      this.skipped,
    ])
      each.clear();
    this.warned.clear();
    this.memberFilters = new MemberFilters();
    this.attempts = new AttemptTable();
    this.oldBacklogs = [];
    this.retentionWait = null;
    this.isStepping = false;
    this.disksStopWorkers = false;
    this.expired = new WeakMap();
    this.filtered = new WeakMap();
  }
}
