/** The requests that the page makes for each click. No other file of this folder knows the dashboard's API. */

import { openCore } from '../../../../src/client/open-core.ts';
import { answerAction, answerPage } from '../../../../src/dashboard/answers/dispatch.ts';
import type {
  ActionName,
  Actions,
  DeadLetterChoice,
  JobNarrowing,
  JobPlace,
  RemovalResult,
  ResetPreview,
  ResetResult,
} from '../../../../src/dashboard/api/actions.ts';
import type { DeadLetterRow } from '../../../../src/dashboard/api/dead-letters.ts';
import type { Frequent, JobRow } from '../../../../src/dashboard/api/jobs.ts';
import type { PageName, Pages } from '../../../../src/dashboard/api/pages.ts';
import { clusterOf } from '../../../../src/dashboard/cluster.ts';
import { Refusal } from '../../../../src/dashboard/refusal.ts';
import { type Sources, sourcesOf } from '../../../../src/dashboard/sources.ts';
import { narrowingOf } from '../../../../src/dashboard/texts/narrowing.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import type { RemovableState } from '../../../../src/protocol/operations/job-lists.ts';
import { query } from '../../../tools/support/dashboard/fake-cluster.ts';
import type { Cluster } from '../cluster.ts';

export const GROUP = 'mailer';
export const TOPIC = 'mails';
const QUEUE = { group: GROUP, topic: TOPIC } as const;

/** A tab of the job queue, with its filters. */
export interface View {
  readonly state: 'waiting' | 'retrying' | 'delayed' | 'deadLetter';
  readonly filter: JobNarrowing;
}

export interface Row {
  readonly body: string;
  readonly msgId: string;
  readonly letter?: DeadLetterChoice;
}

/** An error or a worker above the list. */
interface Entry {
  readonly text: string;
  readonly count: number;
  readonly filter: View['filter'];
}

/** The notice after an action. */
export interface Report {
  readonly count: number;
  /** false: it warns that a part was not done, or may not be. */
  readonly isComplete: boolean;
  /** false: it says “at least”. */
  readonly isExact: boolean;
}

export interface Dialog<R extends Report = Report> {
  /** @returns null if the dialog shows an error */
  press(): Promise<R | null>;
}

export interface CountedDialog extends Dialog {
  readonly count: number;
  /** It names one job by its id. */
  readonly namesJob?: true;
  /** It says that this row cannot take part. */
  excludes?(row: Row): boolean;
}

export type Move = Omit<Actions['previewReset']['request'], 'group' | 'topic'>;

export interface MoveReport extends Report {
  /** @returns null if the notice offers none */
  undo(): Promise<MoveDialog | null>;
}

interface MoveDialog extends Dialog<MoveReport>, Pick<ResetPreview, 'skips' | 'repeats' | 'retrying'> {
  /** false: it warns that queues are left out. */
  readonly isComplete: boolean;
  /** false: it says “up to”, because of the group's filter or its running consumers. */
  readonly isExact: boolean;
}

type Post = <A extends ActionName>(act: A, request: Actions[A]['request']) => Promise<Actions[A]['answer']>;

/** Rows in one request. */
const PIECE = 1_000;
const DONE: Report = { count: 1, isComplete: true, isExact: true };

/** A person at the page. A method that opens a dialog returns null if the dialog shows an error. */
export class Operator {
  readonly #sources: Sources;
  readonly #note: (what: string, value: unknown) => void;
  #dialogs = 0;
  /** Runs after each piece of a replay. */
  betweenPieces: () => Promise<unknown> = async () => {};

  constructor(options: Cluster['options'], note: (what: string, value: unknown) => void) {
    this.#sources = sourcesOf(clusterOf(openCore(options, 'dashboard'), []));
    this.#note = note;
  }

  /** It fills the dashboard's caches. */
  async openOverview(): Promise<void> {
    await this.#page('overview', {});
  }

  async entries(state: View['state']): Promise<Record<'errors' | 'workers', Entry[]>> {
    const { errors, workers } = await this.#page('failures', { ...QUEUE, state });
    const entry =
      (name: string) =>
      ({ text, count, value }: Frequent) => ({ text, count, filter: { [name]: value } });
    return { errors: errors.map(entry('errorKind')), workers: workers.map(entry('worker')) };
  }

  /** All pages of a list. It leaves out replayed dead letters, as it does by default. */
  async list({ state, filter }: View): Promise<{ rows: Row[]; isComplete: boolean }> {
    const rows: Row[] = [];
    for (let from = {}; ;) {
      const fields = { ...QUEUE, state, ...filter, notReplayed: 'true', ...from };
      const page = await this.#page(state === 'deadLetter' ? 'deadLetters' : 'jobs', fields);
      rows.push(...page.rows.map(rowOf));
      if (page.next === null) return { rows, isComplete: page.failed.length === 0 };
      from = { cursor: page.next };
    }
  }

  removeJobs(view: View): Promise<CountedDialog | null> {
    const list = { ...QUEUE, state: view.state as RemovableState };
    const narrowing = narrowingIn(view);
    return this.#bulk(
      async () => (await this.#search('previewRemove', { ...list, narrowing })).flatMap(({ jobs }) => jobs),
      async (jobs, post) => bulkReport(await post('removeJobs', { ...list, jobs })),
    );
  }

  removeLetters(view: View, ticked: readonly Row[] | null): Promise<CountedDialog | null> {
    const request = { group: GROUP, filter: { ...narrowingIn(view), topic: TOPIC, notReplayed: true } };
    const search = async () => (await this.#search('previewRemoveDead', request)).flatMap(({ letters }) => letters);
    return this.#bulk(
      async () => (ticked === null ? search() : lettersOf(ticked)),
      async (letters, post) => bulkReport(await post('removeDead', { group: GROUP, letters })),
    );
  }

  runRetries(view: View): Promise<CountedDialog | null> {
    const narrowing = narrowingIn(view);
    return this.#bulk(
      async () => (await this.#search('previewRun', { ...QUEUE, narrowing })).flatMap(({ places }) => places),
      async (only, post) => {
        const { started, ...rest } = await post('runRetries', { ...QUEUE, only });
        return bulkReport({ removed: started, ...rest });
      },
    );
  }

  async replay(view: View, ticked: readonly Row[] | null): Promise<CountedDialog | null> {
    const filter = { ...narrowingIn(view), topic: TOPIC, notReplayed: true };
    const request = { group: GROUP, retry: true, ...(ticked === null ? { filter } : { letters: lettersOf(ticked) }) };
    const steps = await this.#shown(() => this.#search('previewReplay', request));
    if (steps === null) return null;

    const refusals = steps.flatMap(({ refused }) => refused);
    const excludes = ({ letter }: Row): boolean =>
      refusals.some(({ brokerName, offset }) => brokerName === letter?.brokerName && offset === letter.offset);
    const letters = steps.flatMap((step) => step.letters);
    return { count: letters.length, excludes, ...this.#dialog((post) => this.#replayInPieces(letters, post)) };
  }

  async #replayInPieces(letters: readonly DeadLetterChoice[], post: Post): Promise<Report> {
    const held: string[] = [];
    let count = 0;
    for (let at = 0; at < letters.length; at += PIECE) {
      const piece = { letters: letters.slice(at, at + PIECE), ...(held.length > 0 && { held }) };
      const result = await post('replay', { group: GROUP, ownGroupOnly: true, retry: true, ...piece });
      count += result.replayed.length;
      held.push(...(result.held ?? []));
      if (result.isInterrupted === true) break;
      await this.betweenPieces();
    }
    return { count, isComplete: count === letters.length, isExact: true };
  }

  onJob(act: 'runJob' | 'removeJob', { msgId }: Row): CountedDialog {
    return { count: 1, namesJob: true, ...this.#single(act, { ...QUEUE, msgId }) };
  }

  move(move: Move): Promise<MoveDialog | null> {
    return this.#shown(async () => this.#moveDialog(await this.#act('previewReset', { ...QUEUE, ...move })));
  }

  skipMessage(place: JobPlace): Dialog<MoveReport> {
    return this.#dialog(async (post) => this.#moveReport(await post('skipMessage', { ...QUEUE, ...place })));
  }

  deleteTopic(): Promise<CountedDialog | null> {
    return this.#shown(async () => {
      const { messages, delayed, groups, stamp } = await this.#act('previewDeleteTopic', { topic: TOPIC });
      const readers = (groups ?? []).filter(({ members }) => members > 0).map(({ group }) => group);
      return {
        count: messages + delayed,
        ...this.#single('deleteTopic', { topic: TOPIC, typed: TOPIC, readers, stamp }),
      };
    });
  }

  send(message: Omit<Actions['sendMessage']['request'], 'topic'>): Dialog {
    return this.#single('sendMessage', { topic: TOPIC, ...message });
  }

  runSchedule(name: string): Dialog {
    return this.#single('changeSchedule', { topic: TOPIC, name, change: 'run' });
  }

  #moveDialog({ queues, skips, repeats, retrying, filter, failed }: ResetPreview): MoveDialog {
    const dialog = this.#dialog(async (post) => this.#moveReport(await post('reset', { ...QUEUE, queues })));
    const isExact = filter?.isCounted !== false && queues.every(({ isUpperBound }) => isUpperBound !== true);
    return { skips, repeats, retrying, isComplete: failed.length === 0, isExact, ...dialog };
  }

  #moveReport({ moved, restore: queues, kept, failed }: ResetResult): MoveReport {
    const undo = async () =>
      queues.length === 0 ? null : this.#moveDialog(await this.#act('previewRestore', { ...QUEUE, queues }));
    return { count: moved, isComplete: kept.length + failed.length === 0, isExact: true, undo };
  }

  /** The dialog finds its rows first, and sends them in pieces. Here, the first incomplete piece is the last. */
  #bulk<T>(
    find: () => Promise<readonly T[]>,
    act: (found: readonly T[], post: Post) => Promise<Report>,
  ): Promise<CountedDialog | null> {
    return this.#shown(async () => {
      const found = await find();
      const dialog = this.#dialog(async (post) => {
        let sum = { ...DONE, count: 0 };
        for (let at = 0; at < found.length && sum.isComplete; at += PIECE) {
          const { count, isComplete, isExact } = await act(found.slice(at, at + PIECE), post);
          sum = { count: sum.count + count, isComplete, isExact: sum.isExact && isExact };
        }
        return sum;
      });
      return { count: found.length, ...dialog };
    });
  }

  #single<A extends ActionName>(act: A, request: Actions[A]['request']): Dialog {
    return this.#dialog((post) => post(act, request).then(() => DONE));
  }

  #dialog<R extends Report>(press: (post: Post) => Promise<R>): Dialog<R> {
    const requestId = `dialog-${++this.#dialogs}`;
    return { press: () => this.#shown(() => press((act, request) => this.#act(act, { ...request, requestId }))) };
  }

  async #search<A extends 'previewRemove' | 'previewRemoveDead' | 'previewReplay' | 'previewRun'>(
    act: A,
    request: Actions[A]['request'],
  ): Promise<Actions[A]['answer'][]> {
    const steps = [await this.#act(act, request)];
    for (let cursor = steps.at(-1)?.next; typeof cursor === 'string'; cursor = steps.at(-1)?.next)
      steps.push(await this.#act(act, { ...request, cursor }));
    return steps;
  }

  async #page<P extends PageName>(name: P, fields: Record<string, string>): Promise<Pages[P]> {
    return asJson(await answerPage(this.#sources, name, query(fields))) as Pages[P];
  }

  async #act<A extends ActionName>(act: A, request: Actions[A]['request']): Promise<Actions[A]['answer']> {
    return asJson(await answerAction(this.#sources, asJson({ act, ...request }))) as Actions[A]['answer'];
  }

  /** @returns null for an error that the page shows */
  async #shown<T>(work: () => Promise<T>): Promise<T | null> {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof Refusal || error instanceof LedgerError)) throw error;
      this.#note('error', `${error.code}: ${error.message}`);
      return null;
    }
  }
}

const asJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

const narrowingIn = ({ filter }: View): JobNarrowing => narrowingOf((name) => filter[name]);

const lettersOf = (rows: readonly Row[]): DeadLetterChoice[] => rows.flatMap(({ letter }) => letter ?? []);

const bulkReport = ({ removed, failed, isLowerBound = false }: RemovalResult): Report => ({
  count: removed,
  isComplete: failed.length === 0,
  isExact: !isLowerBound,
});

function rowOf(shown: JobRow | DeadLetterRow): Row {
  const row = { body: shown.bodyStart?.text ?? '', msgId: shown.msgId };
  if (!('replays' in shown)) return row;
  const { brokerName, offset, replays } = shown;
  return { ...row, letter: { brokerName, offset, replays } };
}
