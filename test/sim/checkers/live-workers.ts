/** A worker writes to its broker group this often, to show that it is not cut off. */
export const PROBE_EVERY_MS = 150;
/** Two probes show contact between them if the second has succeeded this soon after the first began. */
const MAX_PROBE_GAP_MS = 600;
/** After an interruption, a request may still wait this long for its next attempt, and for earlier requests. */
const RESUME_MS = 1_500;

/** A time in which all probes succeeded quickly. */
interface Contact {
  readonly fromMs: number;
  /** Start of its last probe. */
  toMs: number;
}

/** A handler's call. */
export interface Run {
  /** Names one life of a worker, at one broker group. */
  readonly worker: string;
  readonly job: string;
  /** Rises with each delivery of the job. */
  readonly token: number;
  /** Log time minus true time, where clocks drift. Reservations end by log time, so a rise shortens them by as much. */
  readonly skewMs?: number;
}

/**
 * A live worker's job is not given to another, unless that worker was cut off for a whole reservation. A worker that
 * has died or is frozen has no contact, either.
 */
export class LiveWorkers {
  readonly #invisibleMs: number;
  readonly #workers = new Map<string, { readonly bornMs: number; readonly contacts: Contact[] }>();
  /** The latest delivery of each job. */
  readonly #runs = new Map<string, Run & { readonly beganMs: number; hasFailed: boolean }>();
  /** Jobs that ran again, rightly, because their worker was cut off. */
  excused = 0;

  constructor(invisibleMs: number) {
    this.#invisibleMs = invisibleMs;
  }

  /** Call it before the worker's first pop. */
  started(worker: string, nowMs: number): void {
    this.#workers.set(worker, { bornMs: nowMs, contacts: [] });
  }

  /** A write of the worker's own client has succeeded. */
  probed(worker: string, askedMs: number, answeredMs: number): void {
    const contacts = this.#workers.get(worker)?.contacts ?? [];
    const last = contacts.at(-1);
    if (last !== undefined && answeredMs - last.toMs <= MAX_PROBE_GAP_MS) last.toMs = askedMs;
    else contacts.push({ fromMs: answeredMs, toMs: askedMs });
  }

  /** @returns how this delivery breaks the promise; null if it does not */
  began(run: Run, nowMs: number): string | null {
    const before = this.#runs.get(run.job);
    // The answer to an earlier pop has arrived late.
    if (before !== undefined && before.token >= run.token) return null;
    this.#runs.set(run.job, { ...run, beganMs: nowMs, hasFailed: false });
    if (before === undefined || before.hasFailed) return null;
    const cutOffMs = this.#cutOffMs(before.worker, before.beganMs - this.#invisibleMs, nowMs);
    const gainedMs = Math.max(0, (run.skewMs ?? 0) - (before.skewMs ?? 0));
    if (cutOffMs + gainedMs < this.#invisibleMs)
      return `${run.job} was given to ${run.worker}, although ${before.worker} had it and was cut off for at most ${Math.round(cutOffMs)} ms of ${this.#invisibleMs}`;
    this.excused++;
    return null;
  }

  /** The handler throws, so the job may come again. */
  failed({ job, token }: Run): void {
    const run = this.#runs.get(job);
    if (run?.token === token) run.hasFailed = true;
  }

  get jobs(): number {
    return this.#runs.size;
  }

  /** An upper bound. */
  #cutOffMs(worker: string, sinceMs: number, nowMs: number): number {
    const { bornMs = sinceMs, contacts = [] } = this.#workers.get(worker) ?? {};
    const startMs = Math.max(sinceMs, bornMs);
    const inContact = ({ fromMs, toMs }: Contact): number => Math.max(0, toMs - Math.max(startMs, fromMs + RESUME_MS));
    return contacts.reduce((leftMs, contact) => leftMs - inContact(contact), nowMs - startMs);
  }
}
