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

/** A producer that is throttled tries again within seconds. */
const THROTTLED_QUIET_MS = 30_000;
/** A worker pops again within this time, unless all its handlers are slow. */
const UNFAIR_QUIET_MS = 60_000;
/** As long as dead letters count as new. */
const FAILED_QUIET_MS = 600_000;

/** What the services of a leader record for a diagnosis. This is only its memory, and no request depends on it. */
export class Observations implements Lifecycle {
  readonly filters: FilterWatch;
  memberFilters = new MemberFilters();
  attempts: AttemptTable = new AttemptTable();
  readonly refusals: RefusalTable;
  /** By consumer group and topic. */
  readonly handlerErrors: Episodes<Omit<HandlerError, 'agoMs'>>;
  /** Sends that a quota has refused. */
  readonly throttled: Episodes<{ readonly topic: string; readonly cause: string }>;
  /** Transactions that were rolled back after their last check. */
  readonly discarded: Episodes<{ readonly topicId: number; readonly producerGroup: string }>;
  /** Consumer groups that have got dead letters. */
  readonly deaths: Episodes<string>;
  /** Pops of fair groups that were served in order by queue. */
  readonly unfair: Episodes<{ readonly group: string; readonly topic: string }>;
  /** Lasting faults that are logged once. */
  readonly warned: Episodes<null>;
  readonly skipped = new SkippedStarts();
  /** The last result of BacklogWatch. */
  oldBacklogs: readonly OldBacklog[] = [];
  /** Why the last check of retention did not trim the log; null: it did, or there was none. */
  retentionWait: Wait | null = null;
  /** Retention is copying messages for a trim. */
  isRelocating = false;
  /** Its last trim was a step, so more copies follow. */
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
