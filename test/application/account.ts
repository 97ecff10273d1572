import assert from 'node:assert/strict';
import type { Entry, Journal, Outcome } from './journal.ts';

/** One call of a handler. */
export interface Run {
  readonly job: Job;
  readonly worker: string;
  readonly brokerName: string;
  readonly attempt: number;
  readonly token?: number | undefined;
  readonly beganMs: number;
  /** Infinity while it runs. */
  endedMs: number;
  /** Positions in the journal. They also order the events of one instant. */
  readonly beganAt: number;
  endedAt: number;
  outcome: Outcome | null;
}

/**
 * How a job must end. With all but `finished`, no handler may finish it. `unstored`: a duplicate, or a message that was
 * rolled back.
 */
export type Fate = 'finished' | 'removed' | 'expired' | 'unstored';

/** A job, or a stream's message for one of its readers. */
export interface Job {
  readonly id: string;
  /** The name of the job queue or reader. */
  readonly queue: string;
  /** The name of its feature. */
  readonly tag: string;
  readonly key: string | undefined;
  /** Before it was sent; -Infinity for an occurrence of a schedule. */
  readonly addedMs: number;
  readonly runs: Run[];
  /** Unknown for a request and for an occurrence of a schedule. */
  msgId?: string;
  brokerName?: string;
  fate: Fate;
  /** An operator has removed it after it had finished. */
  isErased?: true;
}

/** All jobs that the application has added, and what the journal says about them. */
export class Account {
  readonly errors: (Entry & { readonly event: 'error' })[] = [];
  readonly #journal: Pick<Journal, 'newEntries'>;
  /** By queue and id. */
  readonly #jobs = new Map<string, Map<string, Job>>();
  readonly #running = new Map<string, Run>();
  #position = 0;
  #lastEndMs = 0;

  constructor(journal: Pick<Journal, 'newEntries'>) {
    this.#journal = journal;
  }

  /** Infinity while a handler runs. */
  get idleSinceMs(): number {
    return this.#running.size > 0 ? Infinity : this.#lastEndMs;
  }

  /** In the order in which they were opened. */
  jobsOf(queue: string): Job[] {
    return [...(this.#jobs.get(queue)?.values() ?? [])];
  }

  open(job: Pick<Job, 'id' | 'queue' | 'tag' | 'key' | 'addedMs'>): Job {
    const opened: Job = { ...job, fate: 'finished', runs: [] };
    this.#jobs.set(job.queue, (this.#jobs.get(job.queue) ?? new Map()).set(job.id, opened));
    return opened;
  }

  /** Reads what the workers have written since the last call. */
  update(): void {
    for (const entry of this.#journal.newEntries()) {
      this.#position++;
      if (entry.event === 'began') this.#begin(entry);
      else if (entry.event === 'ended') this.#end(entry);
      else this.errors.push(entry);
    }
  }

  #begin({
    run: name,
    id,
    queue,
    tag,
    worker,
    brokerName,
    attempt,
    token,
    atMs,
  }: Entry & { readonly event: 'began' }): void {
    const known = this.#jobs.get(queue)?.get(id);
    // The brokers add the jobs of schedules.
    assert.ok(known !== undefined || tag === 'schedule', `${worker} got ${id}, which was never added to ${queue}`);
    const job = known ?? this.open({ id, queue, tag, key: undefined, addedMs: -Infinity });
    const span = { beganMs: atMs, endedMs: Infinity, beganAt: this.#position, endedAt: Infinity };
    const run: Run = { job, worker, brokerName, attempt, token, ...span, outcome: null };
    job.runs.push(run);
    this.#running.set(name, run);
  }

  #end({ run, outcome, atMs }: Entry & { readonly event: 'ended' }): void {
    Object.assign(this.#running.get(run) as Run, { endedMs: atMs, endedAt: this.#position, outcome });
    this.#running.delete(run);
    this.#lastEndMs = atMs;
  }
}

export const runsOf = (jobs: readonly Job[]): Run[] =>
  jobs.flatMap(({ runs }) => runs).sort((a, b) => a.beganAt - b.beganAt);

/** What the cluster must say of a job that has met its fate. */
export const stateOf = ({ fate, isErased }: Job): Fate => (isErased ? 'removed' : fate);

export const countOf = ({ runs }: Job, outcome: Outcome): number =>
  runs.filter((run) => run.outcome === outcome).length;

/** The most handlers that these jobs had at one time. */
export function mostAtOnce(jobs: readonly Job[]): number {
  let running: Run[] = [];
  let most = 0;
  for (const run of runsOf(jobs)) {
    running = [...running.filter(({ endedAt }) => endedAt > run.beganAt), run];
    most = Math.max(most, running.length);
  }
  return most;
}

/** For the message of a failed check. */
export function describeJob({ id, queue, msgId, addedMs, fate, runs }: Job): string {
  const texts = runs.map(
    ({ attempt, outcome, worker, brokerName, beganMs, endedMs }) =>
      `attempt ${attempt} from ${brokerName} at ${worker}: ${outcome}, ${Math.round(beganMs)}…${Math.round(endedMs)}`,
  );
  return `${id} (${msgId}, added to ${queue} at ${Math.round(addedMs)}, to be ${fate}) [${texts.join('; ')}]`;
}
