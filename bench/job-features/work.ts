/** What the loads of all rows share: numbered bodies, clocks, and the check that each job is done once. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';

export const BODY_BYTES = 200;
/** Random, so that bodies do not compress. */
const FILLER = randomBytes(3 * 1024 * 1024).toString('base64');
const FILLER_STARTS = 3_000_017;

export const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at));

/** A text that begins with the number of its job. */
export function bodyOf(at: number, sizeBytes: number = BODY_BYTES): string {
  const from = (at * sizeBytes) % FILLER_STARTS;
  return `${at} ${FILLER.slice(from, from + sizeBytes)}`.slice(0, sizeBytes);
}

export const numberOf = (body: string): number => Number.parseInt(body, 10);

export async function msOf(action: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await action();
  return performance.now() - startMs;
}

export const rateOf = async (jobs: number, action: () => Promise<unknown>): Promise<number> =>
  (1000 * jobs) / (await msOf(action));

/** Lets some loops share the jobs. Each waits for one job before it begins the next. @returns jobs a second */
export function rateOfLoops(loops: number, jobs: number, action: (at: number) => Promise<unknown>): Promise<number> {
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next < jobs) await action(next++);
  };
  return rateOf(jobs, () => Promise.all(times(loops, loop)));
}

/** Counts the numbered jobs that are done. */
export class Tally {
  readonly #counts: Uint8Array;
  readonly #all = Promise.withResolvers<void>();
  #left: number;

  constructor(jobs: number) {
    this.#counts = new Uint8Array(jobs);
    this.#left = jobs;
  }

  get isComplete(): boolean {
    return this.#left <= 0;
  }

  /** Resolves after as many calls of add() as there are jobs. */
  get complete(): Promise<void> {
    return this.#all.promise;
  }

  has(at: number): boolean {
    return this.#counts[at] !== 0;
  }

  add(at: number): void {
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
    if (--this.#left === 0) this.#all.resolve();
  }

  /** @throws unless each job was done once */
  check(): void {
    const wrong = this.#counts.findIndex((count) => count !== 1);
    assert(wrong < 0, `job ${wrong} was done ${this.#counts[wrong]} times`);
  }
}

/** @returns jobs a second, from the worker's start until it has closed, with all jobs acknowledged */
export async function drainRate(
  jobs: number,
  start: (done: Tally) => Promise<{ close(): Promise<unknown> }>,
): Promise<number> {
  const done = new Tally(jobs);
  const rate = await rateOf(jobs, async () => {
    const worker = await start(done);
    await done.complete;
    await worker.close();
  });
  done.check();
  return rate;
}

/** @returns a test that holds at the first call for every `every`th job */
export function firstAttempts(jobs: number, every = 1): (at: number) => boolean {
  const seen = new Tally(jobs);
  return (at) => {
    if (at % every !== 0 || seen.has(at)) return false;
    seen.add(at);
    return true;
  };
}
