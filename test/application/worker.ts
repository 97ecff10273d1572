import { type JobContext, type LedgerClient, NonRetryableError, type PoppedMessage } from '../../src/index.ts';
import { sleep } from '../../src/io/waits.ts';
import type { Feature, Tools } from './feature.ts';
import { sorted, spoil } from './habits.ts';
import { type Delivery, JournalWriter, type Outcome } from './journal.ts';
import type { Queue } from './queues.ts';
import type { Setup } from './setup.ts';

type ReceivedJob = PoppedMessage<{ readonly id: string }>;

/** Handlers that took no time could never overlap, and those that took equally long could not overtake each other. */
const WORK_MS = [1, 9, 2, 30, 4];

/** The program of a worker's process. */
export class Worker {
  readonly setup: Setup;
  readonly name: string;
  readonly client: LedgerClient;
  readonly journal: JournalWriter;
  readonly #features: readonly Feature[];
  #calls = 0;

  constructor(setup: Setup, name: string, features: readonly Feature[]) {
    this.setup = setup;
    this.name = name;
    this.client = setup.connect('worker', name);
    this.journal = new JournalWriter(setup.journal, name, () => setup.nowMs());
    this.#features = features;
  }

  /** Does nothing if no feature uses the queue. */
  async work({ name, kind, topic, work }: Queue): Promise<void> {
    const tags = this.#features.filter(({ queues }) => queues.includes(kind)).map((feature) => feature.name);
    if (tags.length === 0) return;

    const queue = this.client.jobs(topic);
    const options = { ...work, onError: this.journal.errorsOf(name) };
    if (work?.batchSize === undefined)
      await queue.work(Object.fromEntries(tags.map((tag) => [tag, this.#handleOne])), options);
    else await queue.work({ ...options, batchHandler: this.#handleBatch });
  }

  /** Each call of a handler begins with this. */
  takeAMoment(): Promise<void> {
    return sleep(this.setup.clock, WORK_MS[this.#calls++ % WORK_MS.length] as number);
  }

  readonly #handleOne = async (job: PoppedMessage, context: JobContext): Promise<unknown> => {
    const [result] = (await this.#runAll([job], context)) as [PromiseSettledResult<unknown>];
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  };

  readonly #handleBatch = async (batch: readonly PoppedMessage[], context: JobContext): Promise<void> => {
    const jobs = sorted(batch);
    const results = await this.#runAll(jobs, context);
    await Promise.all(
      jobs.map((job, at) => {
        const result = results[at] as PromiseSettledResult<unknown>;
        if (result.status === 'rejected') return job.fail(result.reason);
        return result.value === undefined ? undefined : job.ack(result.value);
      }),
    );
  };

  /**
   * Runs the handlers of the jobs' features. All runs end with the last one, because the client reports a batch as a
   * whole.
   */
  readonly #runAll = async (
    jobs: readonly PoppedMessage[],
    context: JobContext,
  ): Promise<PromiseSettledResult<unknown>[]> => {
    const begun = (jobs as readonly ReceivedJob[]).map((job) => ({
      job,
      end: this.journal.begin({ ...deliveryOf(job, this.setup), token: context.fencingToken }),
    }));
    for (const job of jobs) spoil(job, this.journal.errorsOf(job.topic));
    await this.takeAMoment();

    const results = await Promise.allSettled(
      begun.map(async ({ job, end }) =>
        this.#features.find(({ name }) => name === job.tag)?.handle?.(job, this.#toolsOf(context, end)),
      ),
    );
    for (const [at, result] of results.entries()) begun[at]?.end(outcomeOf(result, context));
    return results;
  };

  #toolsOf(context: JobContext, end: (outcome: Outcome) => void): Tools {
    const { clock, flags } = this.setup;
    return {
      client: this.client,
      context,
      flags,
      sleep: (ms) => sleep(clock, ms),
      noteReturn: () => end('returned'),
      async waitForFlag(flag) {
        while (!flags.has(flag)) {
          context.closing.throwIfAborted();
          await sleep(clock, 100);
        }
      },
    };
  }
}

/** A job that is run again has the body of its original. So a flag with this id tells the workers that it is meant. */
export const rerunOf = (id: string): string => `${id} again`;

function deliveryOf(
  { topic, tag = '', brokerName, schedule, data, attempts }: ReceivedJob,
  { flags }: Setup,
): Delivery {
  const own = flags.has(rerunOf(data.id)) ? rerunOf(data.id) : data.id;
  const id = schedule === undefined ? own : `${own}@${schedule.dueAtMs}`;
  return { id, queue: topic, tag, brokerName, attempt: attempts + 1 };
}

function outcomeOf(result: PromiseSettledResult<unknown>, { closing }: JobContext): Outcome {
  if (result.status === 'fulfilled') return 'finished';
  if (result.reason instanceof NonRetryableError) return 'dead';
  return closing.aborted ? 'returned' : 'failed';
}
