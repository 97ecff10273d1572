import type { JobQuery, ListedJob } from '../../../src/client/admin/job-list-types.ts';
import { NonRetryableError } from '../../../src/client/attempts/non-retryable-error.ts';
import type { JobQueue } from '../../../src/client/jobs/job-queue.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { REASON_NOT_RETAINED } from '../../../src/protocol/operations/jobs.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, finishing, insist, sleep, unlessLedgerError, type Workload } from './workload.ts';

const QUEUE = 'listed-jobs';
/** Longer than any run. */
const HOUR_MS = 3_600_000;
/** The tag of the jobs that removeAll() removes. */
const DOOMED = 'doomed';
const MAX_JOBS = 150;
/** In the order in which a job moves while no worker runs, so none can slip between two lists. */
const IN_QUEUES = ['inProgress', 'retrying', 'waiting'] as const;

/**
 * Lists of jobs. A job that stays delayed is in every reading of its list once, however retention moves it. When the
 * workers have stopped, the lists have exactly the unfinished messages of the account, and agree with state() and
 * counts().
 */
class ListReferee {
  added = 0;
  /** The ids of the jobs that stay delayed. */
  readonly delayed = new Set<string>();
  isAudited = false;
}

const fail = (text: string): never => {
  throw new Violation('job lists', text);
};

async function open(io: Io, stage: Stage) {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, QUEUE, 2);
  const queue = client.jobs(QUEUE);
  await insist(io, () => queue.register());
  return { queue, prng: new Prng(io.random.u32()) };
}

async function add(io: Io, stage: Stage, referee: ListReferee): Promise<void> {
  const { queue, prng } = await open(io, stage);
  const producer = stage.nextProducer();
  let n = 0;
  const addOne = async (delayMs: number): Promise<void> => {
    const isDoomed = prng.chance(0.3);
    referee.added++;
    stage.referee.fabricated.sent(producer, n);
    const { msgId } = await queue.add(encodeBody(producer, 0, n++, 0), { delayMs, ...(isDoomed && { tag: DOOMED }) });
    await sleep(io, prng.exponential(300));
    if (prng.chance(0.1)) await queue.remove(msgId);
    else if (prng.chance(0.2)) await queue.runNow(msgId);
    else if (delayMs === HOUR_MS && !isDoomed) referee.delayed.add(msgId);
  };
  while (stage.open && referee.added < MAX_JOBS) {
    const delayMs = prng.pick([0, 0, 500, HOUR_MS]);
    for (let burst = prng.pick([1, 1, 6]); burst > 0; burst--)
      void addOne(delayMs).catch(unlessLedgerError).finally(stage.begin());
    await sleep(io, prng.exponential(500));
  }
}

async function work(io: Io, stage: Stage): Promise<void> {
  const { queue, prng } = await open(io, stage);
  if (!stage.open) return;
  const options = {
    invisibleMs: 2_000,
    concurrency: 2,
    retryBackoffBaseMs: HOUR_MS,
    retryBackoffCapMs: HOUR_MS,
    onError: () => {},
  };
  const worker = await insist(io, () =>
    queue.work(async (job) => {
      await sleep(io, prng.exponential(200));
      if (prng.chance(0.4)) throw new Error(job.msgId);
      if (prng.chance(0.1)) throw new NonRetryableError('given up');
      if (prng.chance(0.1)) await job.giveBack(HOUR_MS).catch(unlessLedgerError);
    }, options),
  );
  while (stage.open) await sleep(io, 100);
  await worker.close();
}

/** Reads a whole list in small pages. @throws LedgerError if a broker group does not answer */
async function read(queue: JobQueue, query: JobQuery, between?: () => Promise<void>): Promise<ListedJob[]> {
  const jobs: ListedJob[] = [];
  let cursor: string | null = null;
  do {
    const page = await queue.list({ ...query, cursor });
    if (page.failed[0] !== undefined) throw page.failed[0].error;
    jobs.push(...page.jobs);
    cursor = page.next;
    await between?.();
  } while (cursor !== null);
  return jobs;
}

async function checkDelayed(
  queue: JobQueue,
  referee: ListReferee,
  limit: number,
  between?: () => Promise<void>,
): Promise<void> {
  const expected = [...referee.delayed];
  const listed = (await read(queue, { state: 'delayed', limit }, between)).map(({ msgId }) => msgId);
  for (const msgId of expected) {
    const times = listed.filter((each) => each === msgId).length;
    if (times !== 1) fail(`the delayed job ${msgId} is listed ${times} times`);
  }
}

async function audit(queue: JobQueue, stage: Stage): Promise<void> {
  const account = (): string =>
    stage.groups
      .flatMap(({ brokerName, referee }) =>
        referee.account.unfinished(QUEUE, QUEUE).map((place) => `${brokerName}/${place}`),
      )
      .sort((a, b) => a.localeCompare(b))
      .join(' ');
  const before = account();
  const jobs: ListedJob[] = [];
  for (const state of IN_QUEUES) jobs.push(...(await read(queue, { state, limit: 4 })));
  const counts = await queue.counts();
  const states = await Promise.all(jobs.map(({ msgId }) => queue.state(msgId)));
  const isMoving =
    jobs.some(({ state }) => state === 'inProgress') || counts.inProgress > 0 || counts.failed.length > 0;
  if (isMoving || account() !== before) throw new LedgerError('BUSY', 'jobs are still moving');
  const listed = jobs
    .map(({ brokerName, queueId, offset }) => `${brokerName}/${queueId}@${offset}`)
    .sort((a, b) => a.localeCompare(b));
  if (listed.join(' ') !== before) fail(`the lists have ${listed.join(' ')}, and the account ${before}`);
  if (counts.waiting + counts.retrying !== jobs.length)
    fail(`${jobs.length} jobs are listed, and ${JSON.stringify(counts)} counted`);
  for (const [i, { msgId, state, reason }] of jobs.entries()) {
    if (states[i]?.state !== state) fail(`${msgId} is listed as ${state}, and its state is ${states[i]?.state}`);
    if (![undefined, REASON_NOT_RETAINED, `Error: ${msgId}`].includes(reason)) fail(`${msgId} has the error ${reason}`);
  }
}

async function watch(io: Io, stage: Stage, referee: ListReferee): Promise<void> {
  const { queue, prng } = await open(io, stage);
  while (stage.open) {
    const call = prng.chance(0.2)
      ? queue.runRetries()
      : checkDelayed(queue, referee, prng.between(2, 9), () => sleep(io, 100));
    await call.catch(unlessLedgerError);
    if (prng.chance(0.3)) await queue.removeAll({ tag: DOOMED }).catch(unlessLedgerError);
    await sleep(io, prng.exponential(1_000));
  }
  await insist(io, () => checkDelayed(queue, referee, 4));
  await insist(io, () => audit(queue, stage));
  referee.isAudited = true;
}

export function makeJobLists(): Workload {
  const referee = new ListReferee();
  return {
    actors: [add, work, watch].map((actor) => (io, stage) => actor(io, stage, referee)),
    ...finishing({ unfinished: () => (referee.isAudited ? null : 'the lists were not compared with the account') }),
  };
}
