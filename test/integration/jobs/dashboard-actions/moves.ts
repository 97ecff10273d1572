/** Skips, resets and their undo. What a group has skipped or repeats shows in what its next consumer gets. */

import { expect } from 'vitest';
import { bodiesOf, type Job, Jobs, TAGS } from './jobs.ts';
import { GROUP, type Move, type MoveReport, TOPIC } from './operator.ts';
import type { Scene } from './scene.ts';

const FATES = ['finished', 'finished', 'finished', 'finished', 'deadLetter', 'delayed'] as const;
const LATER = ['finished'] as const;

export async function moveGroup(scene: Scene): Promise<void> {
  const { prng } = scene;
  const isStream = prng.chance(0.5);
  const isFiltered = prng.chance(0.25);
  const jobs = new Jobs(scene, { topics: [TOPIC], isStream, ...(isFiltered && { tag: prng.pick(TAGS) }) });
  const times = await fill(scene, jobs);
  await scene.openPage();

  const stored = jobs.all.filter((job) => job.state !== 'delayed' && jobs.isWanted(job));
  const { move, isMoved, isAhead } = drawMove(scene, stored, times, isStream);
  scene.note('move', move);
  const dialog = await scene.operator.move(move);

  // The retries of a stream are in a topic of their own, and stay.
  const isOpen = ({ state }: Job): boolean => state === 'waiting' || (state === 'retrying' && !isStream);
  const moved = stored.filter((job) => isMoved(job) && job.brokerName !== scene.missing);
  const skipped = moved.filter((job) => isOpen(job) && !isAhead(job));
  const repeated = moved.filter((job) => !isOpen(job) && isAhead(job));
  if (dialog !== null) {
    scene.note('plan', dialog);
    expect(dialog.isComplete, 'the dialog has all queues').toBe(scene.missing === null || move.queue !== undefined);
    const counts = { skips: skipped.length, repeats: repeated.length };
    if (dialog.isExact || !isFiltered) expect(dialog, 'the counts of the dialog').toMatchObject(counts);
    expect(dialog.skips, 'the bound of the dialog').toBeGreaterThanOrEqual(counts.skips);
    expect(dialog.repeats, 'the bound of the dialog').toBeGreaterThanOrEqual(counts.repeats);

    const staying = stored.filter((job) => job.state === 'retrying' && !isOpen(job));
    if (scene.missing === null) expect(dialog.retrying, 'the retries that stay').toBe(staying.length);
  }

  const { report, isChanged } = await scene.confirm(dialog, {
    'messages arrive': () => jobs.send(10, LATER),
    'queues are added': () => jobs.addQueues().then(() => jobs.send(10, LATER)),
    'the group goes on': () => jobs.work(),
    'the group goes on, and messages arrive': () => jobs.work().then(() => jobs.send(10, LATER)),
  });
  const open = jobs.all.filter((job) => isOpen(job) && jobs.isWanted(job));
  const allowed = { lost: skipped, again: moved.filter(isAhead) };
  const isUndone = report !== null && prng.chance(0.5);
  if (isUndone) return undo(scene, jobs, report, open, isStream);

  const { lost, again } = await effectOn(scene, jobs, open, isStream);
  expect(without(lost, allowed.lost), 'skipped without an announcement').toEqual([]);
  expect(without(again, allowed.again), 'repeated without an announcement').toEqual([]);
  if (report?.isComplete !== true) return;

  expect(bodiesOf(lost), 'skipped').toEqual(bodiesOf(skipped.filter((job) => open.includes(job))));
  if (isChanged) expect(without(repeated, again), 'not repeated').toEqual([]);
  else expect(bodiesOf(again), 'repeated').toEqual(bodiesOf(repeated));
}

const without = (jobs: readonly Job[], others: readonly Job[]): string[] =>
  bodiesOf(jobs.filter((job) => !others.includes(job)));

/** Sends in rounds, of which the group reads the first ones. @returns a time before each round */
async function fill(scene: Scene, jobs: Jobs): Promise<number[]> {
  const { prng } = scene;
  await jobs.create();
  const fates = prng.chance(0.5) ? ([...FATES, 'retrying', 'retrying'] as const) : FATES;
  const read = prng.between(0, 2);
  const times: number[] = [];
  for (let round = 0; round < 4; round++) {
    if (round >= read && prng.chance(0.3)) await jobs.addQueues();
    times.push(scene.wallMs() + 1_000);
    await scene.sleep(2_000);
    await jobs.send(prng.between(3, 12), fates);
    if (round < read) await jobs.work();
  }
  return times;
}

interface DrawnMove {
  readonly move: Move;
  /** Its queue takes part. */
  isMoved(job: Job): boolean;
  /** It is at the new place or after it. */
  isAhead(job: Job): boolean;
}

function drawMove({ prng, missing }: Scene, stored: readonly Job[], times: number[], isStream: boolean): DrawnMove {
  const timeMs = prng.pick(times);
  const ofAll: DrawnMove[] = [
    { move: { to: 'last' }, isMoved: () => true, isAhead: () => false },
    { move: { to: 'last' }, isMoved: () => true, isAhead: () => false },
    { move: { to: 'first' }, isMoved: () => true, isAhead: () => true },
    { move: { to: { timeMs } }, isMoved: () => true, isAhead: ({ sentMs }) => sentMs >= timeMs },
    { move: { to: { timeMs } }, isMoved: () => true, isAhead: ({ sentMs }) => sentMs >= timeMs },
  ];
  const choices = stored.filter(({ brokerName }) => brokerName !== missing);
  if (!isStream || choices.length === 0 || prng.chance(0.75)) return prng.pick(ofAll);

  const { brokerName, queueId, ...job } = prng.pick(choices);
  const offset = job.offset as number;
  const atOffset: Omit<DrawnMove, 'isMoved'> = {
    move: { to: { offset } },
    isAhead: (other) => (other.offset as number) >= offset,
  };
  const { move, isAhead } = prng.chance(0.5) ? atOffset : prng.pick(ofAll);
  const isMoved = (other: Job): boolean => other.brokerName === brokerName && other.queueId === queueId;
  return { move: { ...move, queue: { brokerName, queueId } }, isMoved, isAhead };
}

interface Effect {
  /** They were open, and the group does not get them. */
  readonly lost: readonly Job[];
  /** They had ended, and the group gets them. */
  readonly again: readonly Job[];
}

/** Lets the group read all that is left for it. */
async function effectOn(scene: Scene, jobs: Jobs, open: readonly Job[], isStream: boolean): Promise<Effect> {
  for (const job of jobs.all) job.fate = 'finished';
  if (!isStream) await scene.app.admin().runRetries(GROUP, TOPIC);
  const got = await jobs.work();
  expect(bodiesOf(got), 'each message comes once').toEqual(bodiesOf([...new Set(got)]));
  return { lost: open.filter((job) => !got.includes(job)), again: got.filter((job) => !open.includes(job)) };
}

/** An undo brings back all that the move has skipped, and takes back what it would have repeated. */
async function undo(scene: Scene, jobs: Jobs, report: MoveReport, open: Job[], isStream: boolean): Promise<void> {
  const lag = async (): Promise<number> => (await scene.app.admin().backlog(GROUP, TOPIC)).lag;
  const before = await lag();
  const dialog = await report.undo();
  scene.note('undo', dialog);
  if (dialog !== null) {
    expect(await dialog.press(), 'the report of the undo').toMatchObject({ isComplete: true });
    const isFiltered = jobs.all.some((job) => !jobs.isWanted(job));
    if (!isFiltered) expect(dialog.repeats - dialog.skips, 'the counts of the undo').toBe((await lag()) - before);
  }

  // An offset cannot tell which jobs after a retry had ended. They run again, and the dialog has counted them.
  const retries = open.filter(({ state }) => state === 'retrying');
  const { lost, again } = await effectOn(scene, jobs, open, isStream);
  const isAfterRetry = (job: Job): boolean => retries.some((retry) => isBefore(retry, job));
  expect(bodiesOf(lost), 'skipped after the undo').toEqual([]);
  expect(bodiesOf(again.filter((job) => !isAfterRetry(job))), 'repeated after the undo').toEqual([]);
}

const isBefore = (first: Job, second: Job): boolean =>
  first.brokerName === second.brokerName &&
  first.queueId === second.queueId &&
  (first.offset as number) < (second.offset as number);

/** “Skip this message” on the next message of a stream's queue. */
export async function skipOneMessage(scene: Scene): Promise<void> {
  const jobs = new Jobs(scene, { topics: [TOPIC], isStream: true });
  await fill(scene, jobs);
  await scene.openPage();

  const waiting = jobs.all.filter(({ state }) => state === 'waiting');
  const next = scene.prng.pick(waiting.filter((job) => !waiting.some((other) => isBefore(other, job))));
  const { brokerName, queueId } = next;
  const place = { brokerName, queueId, offset: next.offset as number };
  const dialog = scene.operator.skipMessage(place);
  const succeed = (): Promise<void> => {
    next.state = 'finished';
    return scene.app.pullConsumer().commit(GROUP, { topic: TOPIC, brokerName, queueId }, place.offset + 1);
  };
  const { report } = await scene.confirm(dialog, { 'its handler succeeds': succeed, 'all succeed': () => jobs.work() });

  const open = jobs.all.filter(({ state }) => state === 'waiting');
  if (report !== null && scene.prng.chance(0.3)) return undo(scene, jobs, report, open, true);
  const { lost, again } = await effectOn(scene, jobs, open, true);
  expect([...without(lost, [next]), ...bodiesOf(again)], 'skipped or repeated without an announcement').toEqual([]);
  if (report?.isComplete) expect(report.count, 'the reported number').toBe(lost.length);
}
