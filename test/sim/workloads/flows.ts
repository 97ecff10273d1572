import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { NonRetryableError } from '../../../src/client/attempts/non-retryable-error.ts';
import type { JobQueue } from '../../../src/client/jobs/job-queue.ts';
import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { AddedJob, JobOutcome } from '../../../src/client/results/types.ts';
import type { Io } from '../../../src/io/io.ts';
import type { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, finishing, insist, sleep, unlessLedgerError, type Workload } from './workload.ts';

const QUEUES = ['flow-parts', 'flow-steps'] as const;
const MAX_JOBS = 60;
const INVISIBLE_MS = 1_500;

/** What the application knows of one job. */
interface Job {
  readonly number: number;
  readonly after: readonly Job[];
  readonly runsAfterFailures: boolean;
  added?: AddedJob;
  /** It may end without a run: it expires, or an operator has tried to remove it. */
  maySkip: boolean;
  /** The values that attempts have returned, without those whose acknowledgement was refused. */
  readonly returned: Set<string>;
  /** The first result that an outcome had. */
  result?: unknown;
  /** The highest progress that an attempt has read. */
  progress: number;
}

function fail({ number }: Job, text: string): never {
  throw new Violation('flows', `job ${number} ${text}`);
}

/**
 * Results, progress, and jobs that wait for jobs, in random graphs over two queues and all broker groups. A job has one
 * result, from an attempt that had its reservation. An outcome is true, and every job gets one. Progress never goes
 * back. No job starts early.
 */
class FlowReferee {
  readonly jobs: Job[] = [];
  /** The states of all replicas so far, with their broker groups. */
  readonly states = new Map<BrokerStateMachine, string>();
  /** An operator has tried to skip the backlog of the first queue. */
  hasSkipped = false;
  attempts = 0;
  isAudited = false;

  /** Reads the states anew: an outcome can show a trim before the next watch() does. */
  isTrimmed(brokerName: string): boolean {
    return [...this.states].some(([state, name]) => name === brokerName && state.startPosition() > 0);
  }

  check(job: Job, { state, result, reason }: JobOutcome): void {
    const { topic, brokerName } = job.added as AddedJob;
    if (state === 'unknown' && !this.isTrimmed(brokerName))
      fail(job, `is unknown although its log is whole: ${reason}`);
    if (state === 'skipped' && !job.maySkip && !(this.hasSkipped && topic === QUEUES[0]))
      fail(job, `counts as skipped: ${reason}`);
    if (state !== 'finished') return;
    if (!job.returned.has(result as string))
      fail(job, `has the result ${result}, and its attempts have stored ${[...job.returned]}`);
    job.result ??= result;
    if (job.result !== result) fail(job, `has the results ${job.result} and ${result}`);
  }

  /** Checks the start of an attempt. @returns the value that it will return */
  async begin(popped: PoppedMessage): Promise<{ readonly job: Job; readonly value: string }> {
    const job = this.jobs[Number(popped.properties['number'])] as Job;
    const early = job.runsAfterFailures ? undefined : job.after.find(({ returned }) => returned.size === 0);
    if (early !== undefined) fail(job, `has started although job ${early.number} has not finished`);
    const outcomes = await popped.earlier();
    if (outcomes.length !== job.after.length) fail(job, `has ${outcomes.length} outcomes for ${job.after.length} jobs`);
    for (const [at, earlier] of job.after.entries()) this.check(earlier, outcomes[at] as JobOutcome);
    const seen = job.progress;
    const progress = (await popped.lastProgress<number>()) ?? 0;
    // Another attempt may have finished the job meanwhile, which ends its progress.
    const mayBeGone = job.returned.size > 0 || this.isTrimmed(popped.brokerName);
    if (progress < seen && !mayBeGone) fail(job, `has the progress ${progress} after ${seen}`);
    job.progress = Math.max(job.progress, progress);
    void popped.setProgress(progress + 1);
    return { job, value: `${job.number}/${this.attempts++}` };
  }
}

async function open(io: Io, stage: Stage) {
  const client = clientOf(io, stage);
  const queues = QUEUES.map((name) => client.jobs(name, { keepResult: true }));
  for (const queue of queues) {
    await ensureTopic(io, client, queue.name, 2);
    await insist(io, () => queue.register());
  }
  const queueOf = ({ added }: Job): JobQueue => queues.find(({ name }) => name === added?.topic) as JobQueue;
  return { client, queues, queueOf, prng: new Prng(io.random.u32()) };
}

async function add(io: Io, stage: Stage, referee: FlowReferee): Promise<void> {
  const { queues, queueOf, prng } = await open(io, stage);
  const producer = stage.nextProducer();
  const addOne = async (n: number): Promise<void> => {
    const recent = referee.jobs.filter(({ added }) => added !== undefined).slice(-12);
    const after = prng.chance(0.5) ? recent.filter(() => prng.chance(0.25)) : [];
    const [runsAfterFailures, expires] = [after.length > 0 && prng.chance(0.5), prng.chance(0.05)];
    const job: Job = {
      number: referee.jobs.length,
      after,
      runsAfterFailures,
      maySkip: expires,
      returned: new Set(),
      progress: 0,
    };
    referee.jobs.push(job);
    stage.referee.fabricated.sent(producer, n);
    job.added = await prng.pick(queues).add(encodeBody(producer, 0, n, 0), {
      properties: { number: String(job.number) },
      after: after.map(({ added }) => added as AddedJob),
      ...(runsAfterFailures && { afterFailures: 'run' }),
      ...(expires && { ttlMs: 200 }),
      ...(prng.chance(0.2) && { delayMs: prng.between(1, prng.pick([2_000, 10_000])) }),
    });
    if (prng.chance(0.3))
      referee.check(job, await queueOf(job).outcome(prng.pick([job.added, job.added.msgId]), { timeoutMs: 5_000 }));
  };
  for (let n = 0; stage.open && referee.jobs.length < MAX_JOBS; n++) {
    void addOne(n).catch(unlessLedgerError).finally(stage.begin());
    await sleep(io, prng.exponential(200));
  }
}

async function work(io: Io, stage: Stage, referee: FlowReferee): Promise<void> {
  const { queues, prng } = await open(io, stage);
  const handler = async (popped: PoppedMessage): Promise<string> => {
    const { job, value } = await referee.begin(popped);
    await sleep(io, prng.exponential(200));
    if (stage.open && prng.chance(0.25))
      throw prng.chance(0.2) ? new NonRetryableError('given up') : new Error('again');
    job.returned.add(value);
    return value;
  };
  // A violation must end the run, and not only the attempt.
  const onError = (error: unknown): void =>
    void (error instanceof Violation && io.clock.defer(() => unlessLedgerError(error)));
  const options = {
    invisibleMs: INVISIBLE_MS,
    retryBackoffBaseMs: 50,
    retryBackoffCapMs: 200,
    maxAttempts: 0xffff,
    onError,
  };
  for (const queue of queues) await insist(io, () => queue.work(handler, options));
}

/** Takes jobs without renewing them, and often reports too late. */
async function workLate(io: Io, stage: Stage, referee: FlowReferee): Promise<void> {
  const { client, prng } = await open(io, stage);
  const worker = client.popConsumer({
    group: QUEUES[0],
    topic: QUEUES[0],
    consumeFromWhere: 'first',
    invisibleMs: 300,
    maxAttempts: 0xffff,
    onError: () => {},
  });
  const attempt = async (popped: PoppedMessage): Promise<void> => {
    const { job, value } = await referee.begin(popped);
    await sleep(io, prng.exponential(1_000));
    job.returned.add(value);
    await popped.ack(value).catch((error: LedgerError) => {
      if (error.code !== 'RECEIPT_EXPIRED') return;
      job.returned.delete(value);
      if (job.result === value) fail(job, `has the result ${value}, whose acknowledgement was refused`);
    });
  };
  while (stage.open) {
    await worker
      .pop(1, 1_000)
      .then((jobs) => Promise.all(jobs.map(attempt)))
      .catch(unlessLedgerError);
    await sleep(io, 20);
  }
  await worker.close();
}

async function operate(io: Io, stage: Stage, referee: FlowReferee): Promise<void> {
  const { client, queueOf, prng } = await open(io, stage);
  const act = async (job: Job): Promise<unknown> => {
    const { msgId } = job.added as AddedJob;
    if (prng.chance(0.6)) return queueOf(job).retryAll();
    if (prng.chance(0.05)) {
      referee.hasSkipped = true;
      return client.admin().skipAccumulatedMessages(QUEUES[0], QUEUES[0]);
    }
    job.maySkip = true;
    return queueOf(job).remove(msgId, { force: prng.chance(0.5) });
  };
  const confirmed = (): Job[] => referee.jobs.filter(({ added }) => added !== undefined);
  while (stage.open) {
    await sleep(io, prng.exponential(600));
    if (confirmed().length > 0) await act(prng.pick(confirmed().slice(-4))).catch(unlessLedgerError);
  }
  for (const job of confirmed())
    referee.check(job, await insist(io, () => queueOf(job).outcome(job.added as AddedJob)));
  referee.isAudited = true;
}

export function makeFlows(): Workload {
  const referee = new FlowReferee();
  return {
    actors: [add, work, workLate, operate].map((actor) => (io, stage) => actor(io, stage, referee)),
    // A job that is never woken takes hours.
    graceMs: 120_000,
    watch: (brokerName, state) => {
      referee.states.set(state, brokerName);
    },
    ...finishing({ unfinished: () => (referee.isAudited ? null : 'not every job has an outcome') }),
  };
}
