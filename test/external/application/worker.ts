/** One worker process. Arguments: the setup's directory and endpoint, and the names of its queues. */
import { openSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type JobContext, type LedgerError, NonRetryableError, type PoppedMessage, type WorkOptions } from '../../../src/index.ts';
import { FEATURES } from './features.ts';
import { append, type Outcome } from './journal.ts';
import { QUEUES, type Queue } from './queues.ts';
import { Setup } from './setup.ts';

type ReceivedJob = PoppedMessage<{ readonly id: string }>;

/** What the guide gives for a grace period of two minutes. On overloaded cores, a single request can outlast the default. */
const RELEASE_TIMEOUT_MS = 40_000;

const [directory, endpoint, ...names] = process.argv.slice(2) as [string, string, ...string[]];
const setup = new Setup(directory, endpoint);
const journal = openSync(setup.path('journal'), 'a');
const client = setup.connect('worker');
const queues = QUEUES.filter(({ name }) => names.includes(name));
let runs = 0;

/** Writes the begin of a run into the journal. @returns a function that writes its end, once */
function begin(job: ReceivedJob): (outcome: Outcome) => void {
  const { topic: queue, tag = '', brokerName, schedule } = job;
  const id = schedule === undefined ? job.data.id : `${job.data.id}@${schedule.dueAtMs}`;
  const run = `${process.pid}.${++runs}`;
  append(journal, { event: 'began', run, id, queue, tag, brokerName, attempt: job.attempts + 1 });
  let hasEnded = false;
  return (outcome) => {
    if (!hasEnded) append(journal, { event: 'ended', run, outcome });
    hasEnded = true;
  };
}

/** Runs the handlers of the jobs' features. All runs end with the last one, because the client reports a batch as a whole. */
async function handleBatch(jobs: readonly PoppedMessage[], context: JobContext): Promise<PromiseSettledResult<unknown>[]> {
  const waitForFlag = async (flag: string): Promise<void> => {
    while (!setup.hasFlag(flag)) await sleep(100, null, { signal: context.closing });
  };
  const begun = (jobs as readonly ReceivedJob[]).map((job) => ({ job, end: begin(job) }));
  const results = await Promise.allSettled(
    begun.map(async ({ job, end }) => {
      const feature = FEATURES.find(({ name }) => name === job.tag);
      return feature?.handle?.(job, { context, setup, noteReturn: () => end('returned'), waitForFlag });
    }),
  );
  for (const [at, result] of results.entries()) begun[at]?.end(outcomeOf(result, context));
  return results;
}

function outcomeOf(result: PromiseSettledResult<unknown>, { closing }: JobContext): Outcome {
  if (result.status === 'fulfilled') return 'finished';
  return closing.aborted && !(result.reason instanceof NonRetryableError) ? 'returned' : 'failed';
}

async function handleOne(job: PoppedMessage, context: JobContext): Promise<unknown> {
  const [result] = (await handleBatch([job], context)) as [PromiseSettledResult<unknown>];
  if (result.status === 'rejected') throw result.reason;
  return result.value;
}

async function work({ name, kind, topic, work }: Queue): Promise<void> {
  const onError: WorkOptions['onError'] = (error, failed) => {
    if (failed === undefined) append(journal, { event: 'error', queue: name, code: (error as LedgerError).code, text: String(error) });
  };
  const options = { ...work, retryBackoffBaseMs: 300, releaseTimeoutMs: RELEASE_TIMEOUT_MS, onError };
  const queue = client.jobs(topic);
  const handlers = FEATURES.filter(({ queues }) => queues.includes(kind)).map((feature) => [feature.name, handleOne] as const);
  if (work?.batchSize === undefined) await queue.work(Object.fromEntries(handlers), options);
  else await queue.work({ ...options, batchHandler: handleBatch });
}

/** Resolves when the leaders of all broker groups have answered this process. */
async function untilConnected(): Promise<void> {
  const queue = client.jobs((queues.find(({ isSpread }) => isSpread) as Queue).topic);
  while (process.connected && (await queue.counts().catch(() => null))?.failed.length !== 0) await sleep(100);
}

// The process must end by itself once the client is closed.
process.once('SIGTERM', () => client.close().then(() => process.disconnect?.()));
process.once('disconnect', () => client.close());
process.on('message', () => untilConnected().then(() => process.send?.('connected')));
await Promise.all(queues.map(work));
process.send?.('ready');
