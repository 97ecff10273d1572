/** The tabs of a job queue and its dead letters: one selection gives the list, the count and the action. */

import { expect } from 'vitest';
import { LedgerError } from '../../../../src/index.ts';
import { bodiesOf, type Job, Jobs, KEYS, ORDERING_KEYS, TAGS } from './jobs.ts';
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
const ERROR_TEXTS = ['request failed', 'STATUS code', ' customer ', 'no … archive', 'findMany', 'nothing has this'];
const TOPICS = [TOPIC, 'bills'];

export async function actOnList(scene: Scene): Promise<void> {
  const action = scene.prng.pick(ACTIONS);
  const topics = TOPICS.slice(0, scene.prng.between(1, 2));
  const jobs = new Jobs(scene, { topics, isStream: false });
  await fill(scene, jobs);
  await scene.openPage();

  const { dialog, announced } = await announce(scene, jobs, action);
  const counted = new Map(announced.map((job) => [job, { ...job }]));
  const { report, isRepeated } = await scene.confirm(dialog, changesOf(scene, jobs, announced));

  // A job that has run since is not the row that the dialog has counted, even if it has died again.
  // But the dialog of a single row names its job, which stays the same while it is retried.
  const isNamed = (job: Job): boolean => dialog?.namesJob === true && job.state === 'retrying';
  const due = announced.filter((job) => job.deliveries === counted.get(job)?.deliveries || isNamed(job));
  const affected = await differences(scene, jobs, topics);
  const wrong = affected.filter(({ job, found }) => !due.includes(job) || found !== action.becomes);
  expect(wrong.map(describe), 'changes that the dialog did not announce').toEqual([]);
  if (report === null) return;

  // A job that has moved since may stay. The notice says how many had changed, from the reported number.
  const left = due.filter((job) => job.moves === counted.get(job)?.moves && !affected.some((each) => each.job === job));
  if (report.isComplete) expect(bodiesOf(left), 'announced, and not done').toEqual([]);
  expect(report.count, 'the reported number').toBeLessThanOrEqual(affected.length);
  if (report.isComplete && report.isExact && !isRepeated)
    expect(report.count, 'the reported number').toBe(affected.length);
}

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
async function fill(scene: Scene, jobs: Jobs): Promise<void> {
  const { prng } = scene;
  await jobs.create();
  // The large ones need several pages and steps.
  await jobs.send(prng.chance(0.05) ? 900 : prng.between(20, 70), FATES);
  await jobs.work();
  if (prng.chance(0.4)) await jobs.addQueues();

  for (const job of prng.shuffle(jobs.all.filter(({ state }) => state === 'deadLetter')).slice(0, prng.between(0, 3))) {
    job.fate = prng.pick(['finished', 'deadLetter']);
    await startAgain(scene, job);
  }
  await jobs.send(prng.between(0, 20), FATES);
  await jobs.work();
  await jobs.send(prng.between(5, 30), FATES);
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
  const whole = { view: { state, filter: {} }, selected: all };
  const { view, selected } = hasErrors && prng.chance(0.6) ? await clickEntry(scene, whole) : whole;
  if (prng.chance(view === whole.view ? 0.3 : 0.75)) return { view, selected };

  const { filter, isMatch } = prng.pick(state === 'deadLetter' ? letterFilters(scene) : jobFilters(scene, hasErrors));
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

function jobFilters({ prng }: Scene, hasErrors: boolean): Typed[] {
  const key = prng.pick(KEYS);
  const tag = prng.pick(TAGS);
  const orderingKey = prng.pick(ORDERING_KEYS);
  const error = prng.pick(ERROR_TEXTS);
  const filters: Typed[] = [
    { filter: { key: ` ${key} ` }, isMatch: (job) => job.key === key },
    { filter: { tag }, isMatch: (job) => job.tag === tag },
    { filter: { orderingKey }, isMatch: (job) => job.orderingKey === orderingKey },
    { filter: { tag, key }, isMatch: (job) => job.tag === tag && job.key === key },
  ];
  return hasErrors ? [...filters, { filter: { error }, isMatch: (job) => contains(job.error, error) }] : filters;
}

/** Dead letters have one field for all their texts. */
function letterFilters({ prng }: Scene): Typed[] {
  return [ERROR_TEXTS, KEYS, ORDERING_KEYS, ['eu-west']].map((texts) => {
    const text = prng.pick(texts);
    const isMatch = (job: Job) => [job.error, job.key, job.orderingKey, job.tag].some((each) => contains(each, text));
    return { filter: { text }, isMatch };
  });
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
    await jobs.send(30, FATES);
    await jobs.work();
    await jobs.send(10, FATES);
  };
  const runSome = async (): Promise<void> => {
    for (const job of some) {
      job.fate = scene.prng.pick(['finished', 'deadLetter']);
      if (job.state !== 'waiting') await startAgain(scene, job);
    }
    await jobs.work();
  };
  return {
    'jobs arrive': () => jobs.send(20, FATES),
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
  for (const topic of topics)
    for (const state of ['retrying', 'delayed', 'deadLetter'] as const)
      for await (const { bodyStart } of scene.app.jobs(topic, { group: GROUP }).listAll({ state }))
        places.push({ body: Buffer.from(bodyStart).toString(), state });

  const byBody = Map.groupBy(places, ({ body }) => body);
  return [...known].flatMap(([job, state]) => {
    const ended = state === 'finished' ? state : 'removed';
    const states = byBody.get(job.body)?.map((place) => place.state) ?? [ended];
    const found = states.join(' and ');
    return found === state ? [] : { job, known: state, found };
  });
}
