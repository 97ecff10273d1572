/**
 * An idle worker and a job that may run always meet, and no limit is exceeded. Each seed draws a combination of
 * features, runs it, and judges only what the application has seen. `TEST_SEEDS=1-1000` runs more of them.
 */

import { expect, test } from 'vitest';
import type { KeyLimit, PoppedMessage } from '../../../src/index.ts';
import { Prng } from '../../sim/prng.ts';
import { seedsFrom, seedsOr } from '../../tools/seeds/chosen.ts';
import { type Cluster, simulate } from './cluster.ts';

const SEEDS = seedsOr(seedsFrom(1, 40));
const GROUP = 'workers';
const MAX_ATTEMPTS = 3;
const NEVER = Number.POSITIVE_INFINITY;
/** A busy worker may hold a job for a second. The rest is for round trips. */
const MEET_MS = 1_300;
/** Bounds the time of an answer from the broker to the worker. */
const TRANSIT_MS = 50;
/** Under a rate, the end of a job's life counts as expired. */
const RATE_MARGIN_MS = 100;
const STEP_MS = 20;
/** One key has half of the jobs. */
const KEYS = [1, 1, 1, 1, 1, 2, 3, 4, 5, 6];

function drawPlan(prng: Prng) {
  const some = <T>(counts: number[], make: (i: number) => T): T[] =>
    Array.from({ length: prng.pick(counts) }, (_, i) => make(i));
  return {
    brokerNames: prng.pick([['a'], ['a', 'b']]),
    workers: some([1, 1, 2, 3], () => prng.pick([1, 1, 2, 8])),
    filter: prng.pick([{}, { filter: 'wanted' }, { sql: "TAGS = 'wanted'" }]),
    isByKey: prng.chance(0.3),
    workMs: prng.pick([2, 60, 60, 250, 250, 1_100]),
    retryMs: prng.pick([10, 2_000]),
    topics: some([1, 2, 3], (i) => ({
      name: `t${i}`,
      shape: prng.pick<{ queues?: number; priorities?: number }>([{ queues: 1 }, { queues: 4 }, { priorities: 3 }]),
      jobs: i === 0 ? 30 : prng.pick([2, 10]),
      gapMs: prng.pick([0, 30, 150]),
      ttlMs: prng.pick([NEVER, 1_500]),
      failing: prng.pick([0, 0.3]),
      /** Shares of each broker group; 0: no limit. */
      perSecond: prng.pick([0, 0, 2, 5, 30]),
      places: prng.pick([0, 0, 1, 3]),
      /** The limits of each key; null: the group is not fair. */
      perKey: prng.pick([
        null,
        null,
        null,
        { perSecond: 0, places: 0 },
        { perSecond: 0, places: 2 },
        { perSecond: 3, places: 0 },
        { perSecond: 20, places: 1 },
      ]),
    })),
  };
}
type Plan = ReturnType<typeof drawPlan>;
type Topic = Plan['topics'][number];

/** Topics with priorities have no keys. */
const fairnessOf = ({ shape, perKey }: Topic): Topic['perKey'] => (shape.priorities === undefined ? perKey : null);

const amountsOf = (messages: number, concurrency: number): KeyLimit | null =>
  messages + concurrency === 0 ? null : { ...(messages > 0 && { messages }), ...(concurrency > 0 && { concurrency }) };

interface Run {
  readonly job: Job;
  readonly beganMs: number;
  endedMs: number;
}

interface Job {
  readonly id: number;
  readonly topic: Topic;
  readonly isWanted: boolean;
  readonly key: string | undefined;
  readonly priority: number;
  readonly failures: number;
  readonly expiresMs: number;
  readonly runs: Run[];
  /** Topic and broker group. Limits and priorities hold within it. */
  source: string;
  storedMs: number;
  /** When it succeeded, was given up or was reported as expired. */
  doneMs: number;
}

async function produce(cluster: Cluster, plan: Plan, topic: Topic, prng: Prng, jobs: Job[]): Promise<void> {
  const producer = cluster.client().producer();
  const sends: Promise<unknown>[] = [];
  await cluster.sleep(prng.pick([0, 2_000]));
  for (let i = 0; i < topic.jobs; i++) {
    const tag = prng.pick(['wanted', 'wanted', 'other']);
    const ttlMs = prng.chance(0.8) ? topic.ttlMs : NEVER;
    const key =
      (plan.isByKey || topic.perKey !== null) && topic.shape.priorities === undefined
        ? `k${prng.pick(KEYS)}`
        : undefined;
    const priority = topic.shape.priorities === undefined ? 0 : prng.pick([0, 1, 2]);
    const failures = prng.chance(topic.failing) ? prng.pick([1, MAX_ATTEMPTS]) : 0;
    const isWanted = tag === 'wanted' || Object.keys(plan.filter).length === 0;
    const times = { expiresMs: cluster.nowMs() + ttlMs, storedMs: NEVER, doneMs: NEVER };
    const job: Job = { id: jobs.length, topic, isWanted, key, priority, failures, runs: [], source: '', ...times };
    jobs.push(job);
    const fields = {
      ...(ttlMs < NEVER && { ttlMs }),
      ...(key && { orderingKey: key }),
      ...(priority > 0 && { priority }),
    };
    const sent = producer.send({ topic: topic.name, body: String(job.id), tag, ...fields });
    sends.push(
      sent.then(({ brokerName }) =>
        Object.assign(job, { source: `${topic.name} in ${brokerName}`, storedMs: cluster.nowMs() }),
      ),
    );
    if (topic.gapMs > 0) await cluster.sleep(prng.exponential(topic.gapMs));
  }
  await Promise.all(sends);
}

async function play(cluster: Cluster, plan: Plan, prng: Prng): Promise<Job[]> {
  const admin = cluster.client().admin();
  const jobs: Job[] = [];
  const errors: unknown[] = [];
  const planned = new Error('planned');
  const parts = plan.brokerNames.length;
  await admin.setGroupSettings(GROUP, { maxAttempts: MAX_ATTEMPTS, retryDelaysMs: [plan.retryMs] });
  for (const topic of plan.topics) {
    const { name, shape, perSecond, places } = topic;
    await admin.createTopic(name, shape);
    const perKey = fairnessOf(topic);
    const ofKey = amountsOf(perKey?.perSecond ?? 0, perKey?.places ?? 0);
    const limit = {
      ...amountsOf(perSecond * parts, places * parts),
      fair: perKey !== null,
      ...(ofKey && { perKey: ofKey }),
    };
    await admin.limitGroup(GROUP, name, limit);
  }
  const handler = async (message: PoppedMessage): Promise<void> => {
    const job = jobs[Number(message.text())] as Job;
    const run = { job, beganMs: cluster.nowMs(), endedMs: NEVER };
    const attempt = job.runs.push(run);
    await cluster.sleep((plan.workMs * prng.between(80, 120)) / 100);
    run.endedMs = cluster.nowMs();
    if (attempt > job.failures || attempt === MAX_ATTEMPTS) job.doneMs = run.endedMs;
    if (attempt <= job.failures) throw planned;
  };
  for (const concurrency of plan.workers) {
    const worker = cluster.client().popConsumer({
      group: GROUP,
      subscriptions: plan.topics.map(({ name }) => ({ topic: name, ...plan.filter })),
      ordered: plan.isByKey && 'key',
      concurrency,
      handler,
      onExpired: (message) => Object.assign(jobs[Number(message.text())] as Job, { doneMs: cluster.nowMs() }),
      onError: (error) => error === planned || errors.push(error),
    });
    await worker.start();
  }
  await Promise.all(plan.topics.map((topic) => produce(cluster, plan, topic, prng.fork(), jobs)));
  const open = (): Job[] => jobs.filter(({ isWanted, doneMs }) => isWanted && doneMs === NEVER);
  for (let seconds = 0; open().length > 0 && seconds < 600; seconds++) await cluster.sleep(1_000);
  await cluster.sleep(1_000);
  expect({ open: open().map(({ id }) => id), errors, lag: (await admin.backlog(GROUP)).lag }).toEqual({
    open: [],
    errors: [],
    lag: 0,
  });
  return jobs;
}

const runsOf = (jobs: readonly Job[]): Run[] => jobs.flatMap(({ runs }) => runs).sort((a, b) => a.beganMs - b.beganMs);
const runningAt = (runs: readonly Run[], ms: number): number =>
  runs.filter(({ beganMs, endedMs }) => beganMs <= ms && ms < endedMs).length;

/** Whether the job's own state lets it begin. @param peers the jobs of its source */
function mayRun(plan: Plan, job: Job, peers: readonly Job[], ms: number): boolean {
  if (!job.isWanted || ms < job.storedMs || ms >= Math.min(job.doneMs, job.expiresMs)) return false;
  return (
    !job.runs.some(({ beganMs, endedMs }) => beganMs <= ms && ms < endedMs + plan.retryMs) &&
    !waitsForKey(plan, job, peers, ms) &&
    !isKeyLimited(job, peers, ms)
  );
}

/** Whether a rate and a number of places leave no room for another run. */
function isLimited(
  { perSecond, places }: Pick<Topic, 'perSecond' | 'places'>,
  runs: readonly Run[],
  ms: number,
): boolean {
  const intervalMs = perSecond > 0 ? 1_000 / perSecond : 0;
  return (
    runs.some(({ beganMs }) => beganMs <= ms && ms < beganMs + intervalMs + STEP_MS) ||
    runningAt(runs, ms) >= (places || NEVER)
  );
}

function isKeyLimited({ topic, key }: Job, peers: readonly Job[], ms: number): boolean {
  const perKey = fairnessOf(topic);
  return (
    perKey !== null &&
    isLimited(
      perKey,
      peers.flatMap((job) => (job.key === key ? job.runs : [])),
      ms,
    )
  );
}

const waitsForKey = ({ isByKey }: Plan, { id, key }: Job, peers: readonly Job[], ms: number): boolean =>
  isByKey &&
  key !== undefined &&
  peers.some((other) => other.key === key && other.id < id && other.isWanted && other.doneMs > ms);

/** @param jobs of one source, or of one of its keys */
function* exceeded(
  plan: Plan,
  { perSecond, places }: Pick<Topic, 'perSecond' | 'places'>,
  jobs: readonly Job[],
): Iterable<string> {
  const runs = runsOf(jobs);
  // With several sources, each worker may hold one delivery until a handler is free.
  const bursts = plan.topics.length * plan.brokerNames.length > 1 ? 1 + plan.workers.length : 1;
  for (const [i, { job, beganMs }] of runs.entries()) {
    const allowed = (sinceMs: number): number =>
      (perSecond * (beganMs - sinceMs + TRANSIT_MS)) / 1_000 + bursts * Math.max(1, perSecond / 10);
    if (perSecond > 0 && runs.slice(0, i).some((earlier, k) => i - k + 1 > allowed(earlier.beganMs)))
      yield `job ${job.id} exceeds the rate`;
    if (places > 0 && runningAt(runs, beganMs) > places) yield `job ${job.id} exceeds the concurrency`;
  }
}

function* brokenLimits(plan: Plan, peers: readonly Job[]): Iterable<string> {
  const { topic } = peers[0] as Job;
  const perKey = fairnessOf(topic);
  yield* exceeded(plan, topic, peers);
  for (const [key, jobs] of Map.groupBy(peers, (job) => job.key))
    if (perKey !== null) for (const fault of exceeded(plan, perKey, jobs)) yield `${fault} of key ${key}`;
  for (const { job, beganMs } of runsOf(peers)) {
    const wasReady = (other: Job): boolean =>
      other.runs.every((run) => run.beganMs > beganMs + MEET_MS) &&
      [-MEET_MS, MEET_MS].every((ms) => mayRun(plan, other, peers, beganMs + ms));
    if (!job.isWanted) yield `job ${job.id} does not match the filter`;
    if (beganMs > job.expiresMs + TRANSIT_MS) yield `job ${job.id} began after its expiry`;
    if (waitsForKey(plan, job, peers, beganMs)) yield `job ${job.id} overtook one of its key`;
    if (plan.workers.length === 1 && peers.some((other) => other.priority > job.priority && wasReady(other)))
      yield `job ${job.id} overtook a higher priority`;
  }
  for (const { id, isWanted, runs: own, failures, doneMs, expiresMs } of peers) {
    const due = isWanted ? Math.min(failures + 1, MAX_ATTEMPTS) : 0;
    const hasExpired =
      doneMs >= expiresMs - TRANSIT_MS - (topic.perSecond + (perKey?.perSecond ?? 0) > 0 ? RATE_MARGIN_MS : 0);
    if (own.length > due || (own.length < due && !hasExpired)) yield `job ${id} ran ${own.length} times, not ${due}`;
    if (own.some((run, k) => run.beganMs < (own[k - 1]?.endedMs ?? -NEVER) + plan.retryMs - 2))
      yield `job ${id} was retried early`;
  }
}

/**
 * While a source has a job and the allowance for it, no handler stays idle, and the other sources do not take all
 * handlers.
 */
function* missedMeetings(plan: Plan, peers: readonly Job[], all: readonly Run[]): Iterable<string> {
  const { topic } = peers[0] as Job;
  const runs = runsOf(peers);
  const handlers = plan.workers.reduce((a, b) => a + b);
  const roundMs = (plan.topics.length * plan.brokerNames.length + 1) * 1.2 * plan.workMs;
  const endMs = Math.max(...peers.map(({ isWanted, doneMs }) => (isWanted ? doneMs : 0)));
  for (let ms = 0, idleMs = 0, waitedMs = 0; ms < endMs; ms += STEP_MS) {
    const isDue = !isLimited(topic, runs, ms) && peers.some((job) => mayRun(plan, job, peers, ms));
    waitedMs = isDue ? waitedMs + STEP_MS : 0;
    idleMs = isDue && runningAt(all, ms) < handlers ? idleMs + STEP_MS : 0;
    if (idleMs > MEET_MS) return yield `a handler is idle for ${idleMs} ms, until ${ms}`;
    if (waitedMs > MEET_MS + 2 * roundMs) return yield `no job begins for ${waitedMs} ms, until ${ms}`;
  }
}

test.each(SEEDS)('workers and jobs meet within the limits, seed %i', async (seed) => {
  const prng = new Prng(seed);
  const plan = drawPlan(prng);
  const jobs = await simulate(seed, plan.brokerNames, (cluster) => play(cluster, plan, prng));
  const faults = [...Map.groupBy(jobs, ({ source }) => source)].flatMap(([source, peers]) =>
    [...brokenLimits(plan, peers), ...missedMeetings(plan, peers, runsOf(jobs))].map((fault) => `${source}: ${fault}`),
  );
  expect(faults, JSON.stringify(plan)).toEqual([]);
});
