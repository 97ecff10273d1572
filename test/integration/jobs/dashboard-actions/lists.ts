/** The tabs of a job queue and its dead letters: one selection gives the list, the count and the action. */

import { expect } from 'vitest';
import { LedgerError } from '../../../../src/index.ts';
import { bodiesOf, type Job, Jobs, KEYS, ORDERING_KEYS, TAGS, WORKERS } from './jobs.ts';
import { type CountedDialog, GROUP, type Row, TOPIC, type View } from './operator.ts';
import type { Scene } from './scene.ts';

const ACTIONS = [
  { state: 'deadLetter', verb: 'remove', becomes: 'removed' },
  { state: 'deadLetter', verb: 'remove', becomes: 'removed' },
  { state: 'deadLetter', verb: 'replay', becomes: 'waiting' },
  { state: 'deadLetter', verb: 'replay', becomes: 'waiting' },
  { state: 'retrying', verb: 'remove', becomes: 'removed' },
  { state: 'retrying', verb: 'run', becomes: 'waiting' },
  { state: 'waiting', verb: 'remove', becomes: 'removed' },
  { state: 'delayed', verb: 'remove', becomes: 'removed' },
] as const;
type Action = (typeof ACTIONS)[number];

const FATES = ['finished', 'retrying', 'retrying', 'deadLetter', 'deadLetter', 'delayed'] as const;
/** The retries of a stream have no list. */
const STREAM_FATES = ['finished', 'deadLetter', 'deadLetter', 'delayed'] as const;
const ERROR_TEXTS = ['request failed', 'STATUS code', ' customer ', 'no … archive', 'findMany', 'no space', '503'];
const TOPICS = [TOPIC, 'bills'];

export async function actOnList(scene: Scene): Promise<void> {
  const action = scene.prng.pick(ACTIONS);
  const topics = TOPICS.slice(0, scene.prng.between(1, 2));
  const jobs = new Jobs(scene, { topics, isStream: action.state === 'deadLetter' && scene.prng.chance(0.3) });
  await fill(scene, jobs, action);
  await scene.openPage();

  const { dialog, announced } = await announce(scene, jobs, action);
  const counted = new Map(announced.map((job) => [job, { ...job }]));
  const byAge = action.verb === 'replay' ? await oldestFirst(scene, announced) : [];
  const { report, isRepeated } = await scene.confirm(dialog, changesOf(scene, jobs, announced));

  // A job that has run since is not the row that the dialog has counted, even if it has died again.
  // But the dialog of a single row names its job, which stays the same while it is retried.
  const isNamed = (job: Job): boolean => dialog?.namesJob === true && job.state === 'retrying';
  const due = announced.filter((job) => job.deliveries === counted.get(job)?.deliveries || isNamed(job));
  const affected = await differences(scene, jobs, topics);
  const wrong = affected.filter(({ job, found }) => !due.includes(job) || found !== action.becomes);
  expect(wrong.map(describe), 'changes that the dialog did not announce').toEqual([]);
  const replayed = new Set(affected.map(({ job }) => job));
  const stillDue = byAge.filter((job) => due.includes(job));
  expect(overtaking(stillDue, replayed), 'replayed before an older letter of their ordering key').toEqual([]);
  if (report === null) return;

  // A job that has moved since may stay. The notice says how many had changed, from the reported number.
  const left = due.filter((job) => job.moves === counted.get(job)?.moves && !affected.some((each) => each.job === job));
  if (report.isComplete) expect(bodiesOf(left), 'announced, and not done').toEqual([]);
  expect(report.count, 'the reported number').toBeLessThanOrEqual(affected.length);
  if (report.isComplete && report.isExact && !isRepeated)
    expect(report.count, 'the reported number').toBe(affected.length);
}

/** The jobs in the order in which they became dead letters. */
async function oldestFirst({ app, missing }: Scene, jobs: readonly Job[]): Promise<Job[]> {
  if (missing !== null) return [];
  const byBody = new Map(jobs.map((job) => [job.body, job]));
  const letters = await Array.fromAsync(app.admin().deadLetters(GROUP));
  return letters
    .filter(({ replays }) => replays === 0)
    .sort((a, b) => a.deadTimeMs - b.deadTimeMs)
    .flatMap(({ message }) => byBody.get(message.text()) ?? []);
}

/** The bodies of the replayed jobs whose predecessor with the same ordering key is still dead, or lies behind them. */
function overtaking(byAge: readonly Job[], replayed: ReadonlySet<Job>): string[] {
  const isBefore = ({ deliveredAt: one }: Job, { deliveredAt: other }: Job): boolean =>
    one !== undefined && other !== undefined && one.queue === other.queue && one.offset < other.offset;
  return [...Map.groupBy(byAge, ({ orderingKey }) => orderingKey).values()].flatMap((line) =>
    line.flatMap((job, at) => {
      const ahead = line[at - 1];
      const hasOvertaken = ahead !== undefined && replayed.has(job) && (!replayed.has(ahead) || isBefore(job, ahead));
      return hasOvertaken ? job.body : [];
    }),
  );
}

const fatesOf = ({ isStream }: Jobs) => (isStream ? STREAM_FATES : FATES);

interface Announcement {
  readonly dialog: CountedDialog | null;
  readonly announced: readonly Job[];
}

/** Chooses jobs and opens the action's dialog. Its count, the list and the model must agree. */
async function announce(scene: Scene, jobs: Jobs, action: Action): Promise<Announcement> {
  const { prng } = scene;
  const { view, selected } = await select(scene, jobs, action);
  const { rows, isComplete } = await scene.operator.list(view);
  scene.note('action', { ...action, view });
  const reachable = selected.filter(({ brokerName }) => brokerName !== scene.missing);
  expect(bodiesOf(rows), 'the list').toEqual(bodiesOf(reachable));
  expect(isComplete, 'the list calls itself complete').toBe(scene.missing === null);

  // Dead letters can be ticked, and each other row has buttons of its own.
  const isTicked = rows.length > 0 && prng.chance(0.2);
  const ticked = isTicked ? prng.shuffle(rows).slice(0, action.state === 'deadLetter' ? 5 : 1) : null;
  scene.note('chosen rows', ticked);
  const chosen = ticked === null ? selected : selected.filter((job) => bodiesOf(ticked).includes(job.body));
  const dialog = await open(scene, action, view, ticked);
  if (dialog === null) return { dialog, announced: chosen };

  const excluded = bodiesOf(rows.filter((row) => dialog.excludes?.(row)));
  if (!jobs.mayHaveMovedKeys) expect(excluded, 'the letters that cannot be replayed').toEqual([]);
  const announced = chosen.filter(({ body }) => !excluded.includes(body));
  expect(dialog.count, 'the count of the dialog').toBe(announced.length);
  return { dialog, announced };
}

/** Jobs in each state. Some have died twice, and some were retried with success. */
async function fill(scene: Scene, jobs: Jobs, { state }: Action): Promise<void> {
  const { prng } = scene;
  const fates = fatesOf(jobs);
  await jobs.create();
  // The large ones need several pages and steps, and over 1,000 dead letters need several requests.
  const isLarge = prng.chance(state === 'deadLetter' ? 0.15 : 0.05);
  scene.note('is large', isLarge);
  if (isLarge && state === 'deadLetter') await jobs.send(1_650, ['deadLetter']);
  else await jobs.send(isLarge ? 900 : prng.between(20, 70), fates);
  await jobs.work();
  if (prng.chance(0.4)) await jobs.addQueues();

  for (const job of prng.shuffle(jobs.all.filter(({ state }) => state === 'deadLetter')).slice(0, prng.between(0, 3))) {
    job.fate = prng.pick(['finished', 'deadLetter']);
    await startAgain(scene, job);
  }
  await jobs.send(prng.between(0, 20), fates);
  await jobs.work();
  await jobs.send(prng.between(5, 30), fates);
}

/** As another operator would. */
async function startAgain({ app }: Scene, job: Job): Promise<void> {
  const isDead = job.state === 'deadLetter';
  job.state = 'waiting';
  if (!isDead) return void (await app.admin().runJobNow(GROUP, job.topic, job.msgId));

  const letters = app.admin().deadLetters(GROUP);
  for await (const letter of letters) {
    if (letter.message.text() !== job.body) continue;
    // Only a replay follows an ordering key to another broker group.
    const isRefused = (await letters.retry(letter)) instanceof LedgerError;
    if (isRefused) job.brokerName = (await letters.replay(letter)).brokerName;
  }
}

interface Selection {
  readonly view: View;
  /** The jobs that the view means, by the model. */
  readonly selected: readonly Job[];
}

/** Clicks an entry above the list, types into a filter, both or neither. */
async function select(scene: Scene, jobs: Jobs, { state }: Action): Promise<Selection> {
  const { prng } = scene;
  const all = jobs.all.filter((job) => job.state === state && job.topic === TOPIC);
  const hasErrors = state === 'retrying' || state === 'deadLetter';
  const whole: Selection = { view: { state, filter: {} }, selected: all };
  const { view, selected } = hasErrors && prng.chance(0.6) ? await clickEntry(scene, whole) : whole;
  if (prng.chance(view === whole.view ? 0.3 : 0.75)) return { view, selected };

  const filters = hasErrors && prng.chance(0.6) ? failureFilters(scene, all) : nameFilters(scene);
  // A click has filled its own field.
  const { filter, isMatch } = prng.pick(filters.filter((each) => !(each.filter.worker && view.filter.worker)));
  return { view: { state, filter: { ...view.filter, ...filter } }, selected: selected.filter(isMatch) };
}

async function clickEntry(scene: Scene, whole: Selection): Promise<Selection> {
  const { state } = whole.view;
  const { errors, workers } = await scene.operator.entries(state);
  const reachable = whole.selected.filter(({ brokerName }) => brokerName !== scene.missing);
  expect(errors.length > 0, 'the list has entries').toBe(reachable.length > 0);
  if (errors.length === 0) return whole;

  const isError = scene.prng.chance(0.8);
  const entry = scene.prng.pick(isError ? errors : workers);
  scene.note('entry', entry);
  const view = { state, filter: entry.filter };
  const shown = bodiesOf((await scene.operator.list(view)).rows);
  expect(shown.length, 'the rows of an entry').toBe(entry.count);
  if (!isError) return { view, selected: whole.selected.filter(({ worker }) => worker === entry.text) };

  const listed = reachable.filter(({ body }) => shown.includes(body));
  const kinds = new Set(listed.map(({ errorKind }) => errorKind));
  if (kinds.size > 1) {
    // A word that only one job has cannot be told from an id, and the entry shows a gap for it.
    const ofKinds = reachable.filter(({ errorKind }) => kinds.has(errorKind));
    expect(ofKinds.length, 'the jobs of different kinds of error in one entry').toBe(kinds.size);
    expect(entry.text).toContain('…');
    return { view, selected: listed };
  }

  // Errors that differ in a number may be one entry or several.
  const [{ error, errorKind }] = listed as [Job];
  const number = /\d{4}/.exec(error)?.[0] ?? '';
  const isMeant = (job: Job) => (entry.text.includes(number) ? job.error === error : job.errorKind === errorKind);
  return { view, selected: whole.selected.filter(isMeant) };
}

interface Typed {
  readonly filter: View['filter'];
  isMatch(job: Job): boolean;
}

/** In any letter case, and with “…” for any text. */
const contains = (text: string, typed: string): boolean =>
  new RegExp(typed.trim().replaceAll(' … ', '.*'), 'is').test(text);

function nameFilters({ prng }: Scene): Typed[] {
  const key = prng.pick(KEYS);
  const tag = prng.pick(TAGS);
  const orderingKey = prng.pick(ORDERING_KEYS);
  return [
    { filter: { key: ` ${key} ` }, isMatch: (job) => job.key === key },
    { filter: { tag }, isMatch: (job) => job.tag === tag },
    { filter: { orderingKey }, isMatch: (job) => job.orderingKey === orderingKey },
    { filter: { tag, key }, isMatch: (job) => job.tag === tag && job.key === key },
    { filter: { orderingKey: ' ' }, isMatch: () => true },
  ];
}

function failureFilters({ prng }: Scene, listed: readonly Job[]): Typed[] {
  const worker = prng.pick([...WORKERS, ...new Set(listed.flatMap((job) => job.worker ?? []))]);
  // A typed number, such as 503, can also be a part of an id, which the list does not even show.
  const partOfId = listed.length === 0 ? [] : [prng.pick(listed).msgId.slice(-4)];
  const errors = [prng.pick(ERROR_TEXTS), ...partOfId];
  return [
    { filter: { worker }, isMatch: (job) => job.worker === worker },
    ...errors.map((error): Typed => ({ filter: { error }, isMatch: (job) => contains(job.error, error) })),
  ];
}

async function open(
  { operator }: Scene,
  { state, verb }: Action,
  view: View,
  ticked: readonly Row[] | null,
): Promise<CountedDialog | null> {
  if (state !== 'deadLetter' && ticked !== null)
    return operator.onJob(verb === 'run' ? 'runJob' : 'removeJob', ticked[0] as Row);
  if (verb === 'run') return operator.runRetries(view);
  if (verb === 'replay') return operator.replay(view, ticked);
  return state === 'deadLetter' ? operator.removeLetters(view, ticked) : operator.removeJobs(view);
}

function changesOf(scene: Scene, jobs: Jobs, announced: readonly Job[]): Record<string, () => Promise<unknown>> {
  const some = scene.prng.shuffle(announced).slice(0, 2);
  const arrive = async (): Promise<void> => {
    await jobs.send(30, fatesOf(jobs));
    await jobs.work();
    await jobs.send(10, fatesOf(jobs));
  };
  const runSome = async (): Promise<void> => {
    for (const job of some) {
      job.fate = scene.prng.pick(['finished', 'deadLetter']);
      if (job.state !== 'waiting') await startAgain(scene, job);
    }
    await jobs.work();
  };
  return {
    'jobs arrive': () => jobs.send(20, fatesOf(jobs)),
    'jobs arrive and fail': arrive,
    'listed jobs are run': runSome,
    'listed jobs are run, and others fail': () => runSome().then(arrive),
    'queues are added': () => jobs.addQueues().then(arrive),
  };
}

interface Difference {
  readonly job: Job;
  /** Its state in the model. */
  readonly known: string;
  /** Its state at the brokers; several if it exists more than once. */
  readonly found: string;
}

const describe = ({ job, known, found }: Difference): string =>
  `${job.body} in ${job.topic} (${JSON.stringify(job.error)}): ${known} → ${found}`;

/** Compares the brokers with the model. A job counts as waiting if a worker gets it. */
async function differences(scene: Scene, jobs: Jobs, topics: readonly string[]): Promise<Difference[]> {
  const known = new Map(jobs.all.map((job) => [job, job.state]));
  for (const job of jobs.all) job.fate = 'finished';
  const places = (await jobs.work()).map(({ body }) => ({ body, state: 'waiting' }));
  const states = jobs.isStream
    ? (['delayed', 'deadLetter'] as const)
    : (['retrying', 'delayed', 'deadLetter'] as const);
  for (const topic of topics)
    for (const state of states)
      for await (const { bodyStart } of scene.app.jobs(topic, { group: GROUP }).listAll({ state }))
        places.push({ body: Buffer.from(bodyStart).toString(), state });

  const byBody = Map.groupBy(places, ({ body }) => body);
  return [...known].flatMap(([job, state]) => {
    const ended = state === 'finished' ? state : 'removed';
    const found = (byBody.get(job.body)?.map((place) => place.state) ?? [ended]).join(' and ');
    return found === state ? [] : { job, known: state, found };
  });
}
