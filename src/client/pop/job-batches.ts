import type { Clock, Timer } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { abandonmentOf } from '../attempts/abandonment.ts';
import type { Expiry } from '../consuming/expiry.ts';
import type { HandlerResult, JobContext } from '../types.ts';
import type { JobBatchHandler, PopSettings } from './pop-settings.ts';
import type { PoppedMessage } from './popped-message.ts';

/** A job whose call waits for the result of its batch. */
interface Entry extends PromiseWithResolvers<unknown> {
  readonly job: PoppedMessage;
  readonly context: JobContext;
}

type Result = PromiseSettledResult<unknown>;

/**
 * Gathers the jobs of a worker for its batchHandler. To the worker, each job is a call of its own that lasts until its batch has ended.
 * So renewals, timeouts, retries and dead letters work as for any job.
 *
 * The worker runs at most `capacity` such calls: the jobs of the running batches, and a full batch for each free handler. So a gathered
 * job never waits for a handler, only for further jobs.
 */
export class JobBatches {
  readonly #clock: Clock;
  readonly #settings: Pick<PopSettings, 'batchSize' | 'batchWaitMs'>;
  readonly #handler: JobBatchHandler;
  readonly #expiry: Expiry;
  readonly #onCapacity: (jobs: number) => void;
  readonly #running = new Set<readonly Entry[]>();
  #runningJobs = 0;
  #gathered: Entry[] = [];
  #timer: Timer | null = null;
  #concurrency: number;

  constructor(clock: Clock, settings: PopSettings, handler: JobBatchHandler, expiry: Expiry, onCapacity: (jobs: number) => void) {
    this.#clock = clock;
    this.#settings = settings;
    this.#handler = handler;
    this.#expiry = expiry;
    this.#onCapacity = onCapacity;
    this.#concurrency = settings.concurrency;
  }

  /** Maximum number of batches that run at the same time. */
  get concurrency(): number {
    return this.#concurrency;
  }

  setConcurrency(concurrency: number): void {
    this.#concurrency = concurrency;
    this.#changed();
  }

  /** The handler of a single job. */
  add(job: PoppedMessage, context: JobContext): HandlerResult {
    const entry = { job, context, ...Promise.withResolvers() };
    if (this.#gathered.push(entry) >= this.#settings.batchSize) this.#run(this.#take());
    else this.#timer ??= this.#clock.setTimer(this.#settings.batchWaitMs, () => this.#run(this.#take()));
    return entry.promise;
  }

  /** Returns the gathered jobs of some topics, without counting an attempt. */
  giveBack(isReturned: (topic: string) => boolean): void {
    const returned = this.#gathered.filter(({ job }) => isReturned(job.queue.topic));
    this.#gathered = this.#gathered.filter(({ job }) => !isReturned(job.queue.topic));
    if (this.#gathered.length === 0) this.#clearTimer();
    for (const { job, resolve } of returned) resolve(job.giveBack());
  }

  /** Leaves out the jobs that have expired, or have lost their reservation, while they waited for the others. */
  #take(): Entry[] {
    this.#clearTimer();
    const batch: Entry[] = [];
    for (const entry of this.#gathered.splice(0)) {
      const { job, resolve } = entry;
      if (job.settlement !== null) resolve(undefined);
      else if (this.#expiry.skips(job)) resolve(job.skip());
      else batch.push(entry);
    }
    return batch;
  }

  #clearTimer(): void {
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    this.#timer = null;
  }

  /** The batch gets the context of its first job, whose time is over first. */
  #run(batch: readonly Entry[]): void {
    const context = batch[0]?.context;
    if (context === undefined) return;
    this.#running.add(batch);
    this.#runningJobs += batch.length;
    this.#changed();
    // A handler that never ends must not keep its place.
    abandonmentOf(context).addEventListener('abort', () => this.#ended(batch));
    const call = async (): Promise<readonly Result[]> =>
      resultsOf(
        await this.#handler(
          batch.map(({ job }) => job),
          context,
        ),
        batch.length,
      );
    void call()
      .catch((reason: unknown) => batch.map((): Result => ({ status: 'rejected', reason })))
      .then((results) => {
        settle(batch, results, context);
        this.#ended(batch);
      });
  }

  #ended(batch: readonly Entry[]): void {
    if (!this.#running.delete(batch)) return;
    this.#runningJobs -= batch.length;
    this.#changed();
  }

  #changed(): void {
    this.#onCapacity(this.#runningJobs + Math.max(0, this.#concurrency - this.#running.size) * this.#settings.batchSize);
  }
}

/** @param asked the context as the handler has left it. Its wishes apply to each job */
function settle(batch: readonly Entry[], results: readonly Result[], asked: JobContext): void {
  const { ackIndex, retryDelayMs, delayLevelWhenNextConsume, suspendCurrentQueueTimeMillis } = asked;
  for (const [i, { context, resolve, reject }] of batch.entries()) {
    Object.assign(context, { retryDelayMs, delayLevelWhenNextConsume, suspendCurrentQueueTimeMillis });
    const result = results[i] as Result;
    const isAcked = (ackIndex ?? null) === null ? null : i <= Number(ackIndex);
    context.ackIndex = isAcked === false ? -1 : null;
    if (result.status === 'fulfilled') resolve(result.value);
    else if (isAcked === true) resolve(undefined);
    else reject(result.reason);
  }
}

/** A list from Promise.allSettled() has a result for each job. Any other value is the result of all. */
function resultsOf(returned: unknown, jobs: number): readonly Result[] {
  const results: readonly Result[] = Array.isArray(returned) && returned.every(isResult) ? returned : [];
  if (results.length === jobs) return results;
  // A list of another length is about other work. It matters only if it has a failure, which no job can be blamed for.
  if (results.every(({ status }) => status === 'fulfilled'))
    return Array.from({ length: jobs }, () => ({ status: 'fulfilled', value: returned }));
  throw new LedgerError(
    'BAD_REQUEST',
    `batchHandler returned ${results.length} results for ${jobs} jobs: return one for each, in their order`,
  );
}

/** Strict, because a handler may return rows of its own that have a `status`. */
function isResult(value: unknown): value is Result {
  if (typeof value !== 'object' || value === null || !('status' in value) || Object.keys(value).length !== 2) return false;
  return value.status === 'fulfilled' ? 'value' in value : value.status === 'rejected' && 'reason' in value;
}
