import { BoundedMap } from '../../../base/bounded-map.ts';
import { asLedgerError, LedgerError } from '../../../protocol/errors.ts';
import { openPlaces } from '../../../protocol/open-places.ts';
import type { ScheduleTiming } from '../../../protocol/operations/schedules.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { resumeText } from '../../rescaling/moves/remains.ts';
import { suspendedCause } from '../../storage/archive/suspension.ts';
import { logTimeAheadMs } from '../delay/clock-wait.ts';
import { Calendar, type Recurrence, recurrenceOf } from './calendar.ts';
import { isRunning, type ScheduleRow } from './state/schedules.ts';

/** A cron pattern in a time zone takes a few KiB. One that was forgotten is made again in about a millisecond. */
const CACHED_PATTERNS = 2_000;

/**
 * What the leader knows about schedules beyond the replicated state: the time, their calendars, and what keeps them
 * from running. The runner, the service and stuck.ts share it, so that a list shows what the runner acts on.
 */
export class Outlook {
  readonly #context: BrokerContext;
  readonly #isFull: () => boolean;
  /** Parsed cron patterns, or why they are invalid, by pattern and time zone. */
  readonly #patterns = new BoundedMap<string, Recurrence | LedgerError>(CACHED_PATTERNS);

  /** @param isFull whether sends are rejected because the disks are full */
  constructor(context: BrokerContext, isFull: () => boolean) {
    this.#context = context;
    this.#isFull = isFull;
  }

  /**
   * A time that both log time and the replicas' clocks have reached. After the clocks were set back, log time alone
   * would be early.
   */
  nowMs(): number {
    return Math.floor(this.#context.replica.logTimeMs()) - logTimeAheadMs(this.#context);
  }

  /**
   * @param json the `timing` of a schedule's row
   * @returns an error if this replica cannot evaluate the timing, for example because it does not know the time zone
   */
  calendarOf(json: string): Calendar | LedgerError {
    return orError(() => {
      const timing = JSON.parse(json) as ScheduleTiming;
      const { cron, timeZone, everyMs } = timing;
      if (cron === undefined || everyMs !== undefined) return new Calendar(timing);
      // Start, end and policy are not in the key: schedules that differ only in these share the pattern and its last
      // search.
      const recurrence = this.#patterns.use(JSON.stringify([cron, timeZone]), () =>
        orError(() => recurrenceOf(timing)),
      );
      return recurrence instanceof LedgerError ? recurrence : new Calendar(timing, recurrence);
    });
  }

  /** The rows of a topic are deleted with it, so a row that is in the state has one. */
  topicOf({ topicId }: ScheduleRow): TopicState {
    return this.#context.state.topics.withId(topicId) as TopicState;
  }

  overdueMs(row: ScheduleRow, nowMs: number): number {
    // A schedule that is stopped for a move counts as running here, so that an interrupted move shows as overdue.
    return isRunning({ ...row, isMoving: false }) ? Math.max(0, nowMs - row.nextDueMs) : 0;
  }

  /** @returns why the topic takes no message of a schedule now; null if it does */
  obstacle(topic: TopicState): string | null {
    const { id, name, perm, ownPerm, placement } = topic;
    const { archive, brokerName, seals } = this.#context.state;
    if (archive.isSuspended) return suspendedCause(brokerName);
    if ((perm & Perm.write) === 0)
      return `topic ${name} is not writable; \`ledgermq topic update ${name} --perm rw\` allows writing`;
    if ((ownPerm & Perm.write) === 0) {
      const home = seals.closedBy(id) === 'move' ? openPlaces(placement)[0]?.brokerName : undefined;
      if (home !== undefined)
        return `${name} has left broker group ${brokerName}; ${resumeText(this.#context.state, topic)}`;
      return `broker group ${brokerName} is drained; \`ledgermq cluster drain ${brokerName}\` moves its schedules`;
    }
    return this.#isFull() ? `the disks of broker group ${brokerName} are full` : null;
  }
}

function orError<T>(make: () => T): T | LedgerError {
  try {
    return make();
  } catch (error) {
    return asLedgerError(error);
  }
}
