import { type ErrorCode, errorCodeOf, LedgerError } from '../../../protocol/errors.ts';
import type { RemovableState } from '../../../protocol/operations/job-lists.ts';
import { isUnfinished } from '../../../protocol/operations/jobs.ts';
import { MAX_CANCELLABLE_MESSAGES, StateLimits } from '../../limits.ts';
import { type Asked, askedIn, type PendingCommands, type Proposed } from '../../requests/proposals/pending-commands.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import type { JobStates, State } from '../job-state.ts';
import type { Candidate, Scope } from '../lists/candidates.ts';
import { placeOf } from '../pop/state/pop-queue.ts';
import type { OffsetRun } from '../state/commands.ts';
import type { EarlierCopies } from './earlier-copies.ts';

/** Jobs in one entry. Apply handles an entry in one turn of the event loop, so it must not be large. */
const PER_ENTRY = 1_024;

interface Outcome {
  readonly error: ErrorCode | null;
  readonly results: readonly number[];
}

export interface Removed {
  readonly removed: number;
  /** Retention has moved timers since they were found, so the search must be repeated. */
  readonly mayHaveMissed: boolean;
}

/**
 * Proposes the removal of the jobs that one request of `bulk-removal.ts` or `forced-removal.ts` has found. A delayed
 * job is cancelled, a dead letter is marked as removed, and a job in its queue enters the table of removed jobs.
 */
export class Removals {
  readonly #scope: Scope;
  readonly #commands: PendingCommands;
  readonly #asked: Asked;
  #removed = 0;
  /** A timer was no longer at its position: it was delivered, or retention has relocated it. */
  #hasMetDelivered = false;

  constructor(scope: Scope, commands: PendingCommands, session: Session) {
    this.#scope = scope;
    this.#commands = commands;
    this.#asked = askedIn(session);
  }

  /**
   * Removes jobs of one state. Call it in the turn in which the search for the jobs has ended: `mayHaveMissed` covers
   * only the relocations of timers that happen after this call.
   * @param copies the dead letters and earlier runs of these jobs, which are removed with them
   * @throws LedgerError TOO_MANY, BAD_REQUEST, and any error of a command
   */
  async of(state: RemovableState, jobs: readonly Candidate[], copies: EarlierCopies): Promise<Removed> {
    const { relocated } = this.#scope.context.state;
    const { changes } = relocated;
    // The copies go first. If this request fails halfway, its repetition does not find the jobs that are removed
    // already, so their copies would stay.
    await copies.remove(this.#asked);

    for (let at = 0; at < jobs.length; at += PER_ENTRY) {
      const piece = jobs.slice(at, at + PER_ENTRY);
      if (state === 'delayed') await this.#cancel(piece);
      else if (state === 'deadLetter') await this.#delete(piece);
      else await this.#skip(piece);
    }
    return { removed: this.#removed, mayHaveMissed: this.#hasMetDelivered && relocated.changes !== changes };
  }

  /**
   * For jobs in their queues, whether they run or not.
   * @param onProposed gets the jobs that workers may have, before their removal is committed
   * @returns the number of removed jobs @throws as of()
   */
  async byForce(
    jobs: readonly Candidate[],
    copies: EarlierCopies,
    states: JobStates,
    onProposed: (jobs: readonly Candidate[]) => void,
  ): Promise<number> {
    const stateOf = ({ queue, offset }: Candidate): State => states.inQueue(this.#scope.group, queue, offset as number);
    await copies.remove(this.#asked);

    for (let at = 0; at < jobs.length; at += PER_ENTRY) {
      const piece = jobs.slice(at, at + PER_ENTRY);
      // `popRemoveRuns` takes far less log than a `popRevoke` for each job, but it leaves the jobs that workers have.
      await this.#skip(piece.filter((job) => stateOf(job).state !== 'inProgress'));

      const running = piece.filter((job) => isUnfinished(stateOf(job)));
      const revoked = this.#revoke(running);
      onProposed(running);
      await revoked;
    }
    return this.#removed;
  }

  async #revoke(jobs: readonly Candidate[]): Promise<void> {
    const { context, group, topic } = this.#scope;
    const commands = jobs.map(
      ({ queue, offset }): PlainCommand => ({ type: 'popRevoke', ...placeOf(group, queue), offset: offset as number }),
    );
    for (const { error } of await this.#propose(commands)) {
      if (error === null) this.#removed++;
      else if (error !== 'MESSAGE_NOT_FOUND') throw this.#refusal(error, tooManyRemoved(context.state, topic.name));
    }
  }

  /** Enters jobs in the table of removed jobs. They stay in their queues, and the group's pops skip them. */
  async #skip(jobs: readonly Candidate[]): Promise<void> {
    const { context, group, topic } = this.#scope;
    const commands = [...Map.groupBy(jobs, ({ queue }) => queue)].map(
      ([queue, own]): PlainCommand => ({ type: 'popRemoveRuns', ...placeOf(group, queue), runs: runsOf(own) }),
    );
    for (const { error, results } of await this.#propose(commands)) {
      if (error !== null) throw this.#refusal(error, tooManyRemoved(context.state, topic.name));
      this.#removed += results[0] ?? 0;
    }
  }

  async #cancel(jobs: readonly Candidate[]): Promise<void> {
    const { topic } = this.#scope;
    for (const { error } of await this.#propose(jobs.map((job) => cancellationOf(job, topic.id)))) {
      if (error === null) this.#removed++;
      else if (error === 'ALREADY_DELIVERED') this.#hasMetDelivered = true;
      else {
        const limit = `the broker group keeps at most ${StateLimits.maxCancelledMessagesSinceV10} cancelled messages, each until it is due`;
        throw this.#refusal(error, `${limit}, and ${topic.name} has used up its share: try again when some are due`);
      }
    }
  }

  async #delete(letters: readonly Candidate[]): Promise<void> {
    const { group } = this.#scope;
    const offsets = letters.map(({ offset }) => offset as number);
    const [{ error, results }] = (await this.#propose([{ type: 'deadLetterRemove', group, offsets }])) as [Outcome];
    const refusal =
      error ??
      results.flatMap((each) => (each === 0 ? [] : errorCodeOf(each))).find((code) => code !== 'MESSAGE_NOT_FOUND');
    const limit = `the broker group marks at most ${StateLimits.maxReplayMarks} dead letters`;
    if (refusal !== undefined)
      throw this.#refusal(refusal, `${limit}: \`ledgermq dlq purge ${group}\` deletes them with their marks`);
    this.#removed += results.filter((each) => each === 0).length;
  }

  /** Proposes the commands in one entry. */
  #propose(commands: readonly PlainCommand[]): Promise<Outcome[]> {
    const requests: Proposed[] = [];
    const outcomes = commands.map(
      (command) =>
        new Promise<Outcome>((resolve) =>
          requests.push({
            command,
            done: (error, results) => resolve({ error, results }),
            references: [],
            asked: this.#asked,
          }),
        ),
    );
    this.#commands.proposeTogether(requests);
    return Promise.all(outcomes);
  }

  #refusal(code: ErrorCode, tooMany: string): LedgerError {
    const { context, group, topic } = this.#scope;
    return code === 'TOO_MANY'
      ? new LedgerError(code, tooMany)
      : refusalError(context, code, { topic: topic.name, group });
  }
}

export function tooManyRemoved({ brokerName, pop }: BrokerStateMachine, topic: string): string {
  const limit = pop.removed.countsRuns
    ? `${StateLimits.maxRemovedRuns} runs of consecutive`
    : StateLimits.maxRemovedJobs;
  return `broker group ${brokerName} keeps at most ${limit} removed jobs that their groups have not passed, and ${topic} has used up its share: let the workers catch up, or skip the backlog with \`ledgermq group reset-offset\``;
}

/** @param jobs of one queue */
function runsOf(jobs: readonly Candidate[]): OffsetRun[] {
  const runs: [from: number, count: number][] = [];
  for (const offset of Float64Array.from(jobs, (job) => job.offset as number).sort()) {
    const last = runs.at(-1);
    if (last !== undefined && last[0] + last[1] === offset) last[1]++;
    else runs.push([offset, 1]);
  }
  return runs;
}

/** @throws LedgerError BAD_REQUEST */
function cancellationOf(job: Candidate, topicId: number): PlainCommand {
  const { timer, located } = job as Required<Candidate>;
  const { level, messages, position: timerPosition } = timer;
  const { position, messageIndex } = located.reference;
  if (messages > MAX_CANCELLABLE_MESSAGES) {
    const limit = `delayed jobs can be removed from batches of at most ${MAX_CANCELLABLE_MESSAGES}`;
    throw new LedgerError(
      'BAD_REQUEST',
      `${limit}, and one was sent in a batch of ${messages}: name another state, and remove it when it waits`,
    );
  }
  return {
    type: 'delayCancelIn',
    position,
    messageIndex,
    level,
    dueMs: level > 0 ? 0 : located.timeMs,
    topicId,
    timerPosition,
  };
}
