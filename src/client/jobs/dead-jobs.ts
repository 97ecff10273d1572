import { LedgerError } from '../../protocol/errors.ts';
import type { JobState } from '../../protocol/operations/jobs.ts';
import type { Admin } from '../admin/admin.ts';
import type { DeadLetter } from '../admin/dead-letter.ts';
import { DeadLetters } from '../admin/dead-letters.ts';
import type { ClientCore } from '../client-core.ts';
import { callable } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import type { JobId } from './job-ref.ts';

/** Options of retryAll(). */
export interface RetryAllOptions {
  /** Selects dead letters; default: all. */
  readonly filter?: (letter: DeadLetter) => boolean | Promise<boolean>;
}

/** The result of retryAll(). */
export interface RetriedJobs {
  /** Number of jobs that this call has retried. */
  readonly retried: number;
  /** The jobs that stay dead letters, and why: for example KEY_TAKEN. */
  readonly refused: readonly { readonly msgId: string; readonly error: LedgerError }[];
}

/** Unknown fields are refused: a condition that was ignored would retry all dead letters. */
const RETRY_ALL_OPTIONS = new Shape<RetryAllOptions>(
  'options of retryAll()',
  { filter: callable() },
  {
    known: { since: 'filter: (letter) => letter.deadTimeMs >= …', tag: 'filter: (letter) => letter.message.tag === …' },
  },
);

/** The dead letters of one job queue. Its group may also have some of other topics. */
export class DeadJobs {
  readonly #admin: Admin;
  readonly #topic: string;
  readonly #letters: DeadLetters;

  constructor(core: ClientCore, admin: Admin, topic: string, group: string) {
    this.#admin = admin;
    this.#topic = topic;
    this.#letters = new DeadLetters(core, group, topic);
  }

  async retry(job: JobId): Promise<boolean> {
    const letter = await this.#letterOf(await this.#state(job));
    if (letter === null) return false;
    const outcome = await this.#letters.retry(letter);
    if (outcome instanceof LedgerError) throw outcome;
    return outcome !== null;
  }

  async retryAll(options: RetryAllOptions): Promise<RetriedJobs> {
    const { filter } = RETRY_ALL_OPTIONS.read(options);
    const refused: RetriedJobs['refused'][number][] = [];
    let retried = 0;
    for await (const [{ msgId }, outcome] of this.#letters.retryEach(filter)) {
      if (outcome instanceof LedgerError) refused.push({ msgId, error: outcome });
      else if (outcome !== null) retried++;
    }
    // A mistyped group has no dead letters either. This throws GROUP_NOT_FOUND for it.
    if (retried === 0 && refused.length === 0) await this.#admin.backlog(this.#letters.group, this.#topic);
    return { retried, refused };
  }

  /** @returns whether the job is a removed dead letter now */
  async remove(job: JobId): Promise<boolean> {
    const state = await this.#state(job).catch(nullIf('GROUP_NOT_FOUND'));
    return state?.letter === undefined ? state?.state === 'removed' : this.#letters.remove(state.letter);
  }

  #state(job: JobId): Promise<JobState | null> {
    return this.#admin.jobState(this.#letters.group, this.#topic, job);
  }

  async #letterOf(state: JobState | null): Promise<DeadLetter | null> {
    return state?.letter === undefined ? null : this.#letters.get(state.letter).catch(nullIf('MESSAGE_NOT_FOUND'));
  }
}

const nullIf =
  (code: LedgerError['code']) =>
  (error: unknown): null => {
    if (error instanceof LedgerError && error.code === code) return null;
    throw error;
  };
