import { POP_CONSUMER_DEFAULTS } from '../../../src/index.ts';
import { type JournalReader, nowMs, type Outcome, type TimedEntry } from './journal.ts';

/** One call of a handler. */
export interface Run {
  readonly job: Job;
  readonly brokerName: string;
  readonly attempt: number;
  readonly beganMs: number;
  /** Infinity while it runs. */
  endedMs: number;
  outcome: Outcome | null;
}

/** How a job must end. With all but `finished`, no handler may finish it. `unstored`: a duplicate, or a message that was rolled back. */
export type Fate = 'finished' | 'removed' | 'expired' | 'unstored';

export interface Job {
  readonly id: string;
  readonly queue: string;
  /** The name of its feature. */
  readonly tag: string;
  readonly key: string | undefined;
  /** Before it was sent; -Infinity for an occurrence of a schedule. */
  readonly addedMs: number;
  /** Unknown for a request and for an occurrence of a schedule. */
  msgId?: string;
  brokerName?: string;
  fate: Fate;
  runs: Run[];
}

/** A time in which broker groups could not work as usual. It ends when all workers have reached them again. */
export interface Outage {
  readonly brokerNames: readonly string[];
  readonly beganMs: number;
  endedMs: number;
}

const RESERVATION_MS = POP_CONSUMER_DEFAULTS.invisibleMs;
/** The rest of a reservation is for the requests before and after the outage, which take seconds on overloaded cores. */
const LONG_OUTAGE_MS = 0.75 * RESERVATION_MS;
/** The report of an end waits for the one before it, and perhaps for a connection. */
const REPORT_MS = 0.5 * RESERVATION_MS;

type Journal = Pick<JournalReader, 'newEntries'>;

/** All jobs that the application has added, and what the journal says about them. */
export class Account {
  readonly outages: Outage[] = [];
  readonly errors: (TimedEntry & { readonly event: 'error' })[] = [];
  readonly #journal: Journal;
  readonly #jobs = new Map<string, Job>();
  readonly #running = new Map<string, Run>();

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  get jobs(): Job[] {
    return [...this.#jobs.values()];
  }

  open(job: Pick<Job, 'id' | 'queue' | 'tag' | 'key'>, addedMs = nowMs()): Job {
    const opened: Job = { ...job, addedMs, fate: 'finished', runs: [] };
    this.#jobs.set(job.id, opened);
    return opened;
  }

  /** Reads what the workers have written since the last call. */
  update(): void {
    for (const entry of this.#journal.newEntries()) {
      if (entry.event === 'error') this.errors.push(entry);
      else if (entry.event === 'ended') {
        Object.assign(this.#running.get(entry.run) as Run, { endedMs: entry.atMs, outcome: entry.outcome });
        this.#running.delete(entry.run);
      } else {
        const { id, queue, tag, brokerName, attempt, atMs } = entry;
        // The brokers add the jobs of schedules.
        const job = this.#jobs.get(id) ?? this.open({ id, queue, tag, key: undefined }, -Infinity);
        const run: Run = { job, brokerName, attempt, beganMs: atMs, endedMs: Infinity, outcome: null };
        job.runs.push(run);
        this.#running.set(entry.run, run);
      }
    }
  }

  /**
   * No incident is meant to outlast a reservation, but on overloaded cores a restart can. The brokers must then give the jobs in progress
   * to other workers.
   */
  get longOutages(): Outage[] {
    return this.outages.filter(({ beganMs, endedMs }) => (endedMs === Infinity ? nowMs() : endedMs) - beganMs > LONG_OUTAGE_MS);
  }

  /** Whether a long outage may have kept the end of this run from the brokers, until its reservation was over. */
  isCutOff(run: Run): boolean {
    const { job, brokerName, beganMs, endedMs } = run;
    const repeatedMs = job.runs[job.runs.indexOf(run) + 1]?.beganMs ?? Infinity;
    if (repeatedMs - beganMs < LONG_OUTAGE_MS) return false;
    const heldUntilMs = Math.min(endedMs + REPORT_MS, repeatedMs);
    return this.longOutages.some(
      (outage) => outage.brokerNames.includes(brokerName) && outage.beganMs <= heldUntilMs && outage.endedMs >= beganMs,
    );
  }

  /** Forgets the finished runs that were repeated or removed because they were cut off. @returns their number */
  excuseCutOffRuns(): number {
    let excused = 0;
    for (const job of this.#jobs.values()) {
      const spare = job.fate === 'removed' ? job.runs : job.runs.slice(0, -1);
      const repeated = spare.filter((run) => run.outcome === 'finished' && this.isCutOff(run));
      excused += repeated.length;
      job.runs = job.runs.filter((run) => !repeated.includes(run));
    }
    return excused;
  }
}

export const runsOf = (jobs: readonly Job[]): Run[] => jobs.flatMap(({ runs }) => runs).sort((a, b) => a.beganMs - b.beganMs);

export const countOf = ({ runs }: Job, outcome: Outcome): number => runs.filter((run) => run.outcome === outcome).length;

/** The most handlers that these jobs had at one time. */
export function mostAtOnce(jobs: readonly Job[]): number {
  const steps = runsOf(jobs).flatMap(({ beganMs, endedMs }) => [
    { atMs: beganMs, change: 1 },
    { atMs: endedMs, change: -1 },
  ]);
  let [now, most] = [0, 0];
  for (const { change } of steps.sort((a, b) => a.atMs - b.atMs)) {
    now += change;
    most = Math.max(most, now);
  }
  return most;
}

/** For the message of a failed check. */
export function describeJob({ id, msgId, fate, runs }: Job): string {
  const texts = runs.map(
    ({ attempt, outcome, brokerName, beganMs, endedMs }) =>
      `attempt ${attempt} from ${brokerName}: ${outcome}, ${Math.round(beganMs)}…${Math.round(endedMs)}`,
  );
  return `${id} (${msgId}, to be ${fate}) [${texts.join('; ')}]`;
}
