import type { ErrorCode } from '../../protocol/errors.ts';
import type { RequestBody } from '../../protocol/operations.ts';
import type { QueueState, TopicState } from '../admin/topics/state/topics.ts';
import type { BrokerContext } from '../context.ts';
import type { Asked, PendingCommands } from '../requests/proposals/pending-commands.ts';
import { refusalError } from '../requests/refusals/causes.ts';
import { stateOfCheckpoint } from './job-state.ts';
import type { PopReceipts } from './pop/settling/pop-receipts.ts';
import { isPostponed } from './pop/settling/postponed.ts';
import { type Checkpoint, Phase, type PhaseNumber } from './pop/state/checkpoints.ts';
import type { PopReceipt } from './pop/state/commands.ts';

/** Commands in flight for one request. */
const PIECE = 256;
/** A request ends after this time, and its client sends the next. */
const MAX_RUN_MS = 1_000;

/** The sort keys of the jobs that a request has chosen; undefined: all retries of the job queue. */
type Chosen = RequestBody<'jobRetriesRun'>['only'];

/**
 * Makes retries and postponed jobs due before their time, for `runNow()` and `runRetries()` of a job queue.
 * `service.ts` is the caller.
 *
 * The command, `popChangePhase`, changes only the due time, so the job keeps its attempts and its error. It names the
 * job's checkpoint, and each delivery makes a new checkpoint. So it cannot take a job from a worker that has got it
 * meanwhile.
 */
export class EarlyRetries {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #receipts: PopReceipts;

  constructor(context: BrokerContext, commands: PendingCommands, receipts: PopReceipts) {
    this.#context = context;
    this.#commands = commands;
    this.#receipts = receipts;
  }

  /**
   * The fencing token of the last applied entry. Each later failure gets a higher one. runAll() leaves those failures
   * out, or it would retry a job that keeps failing until its attempts are used up.
   */
  get newestToken(): number {
    const { state } = this.#context;
    return state.tokens.of(state.appliedIndex);
  }

  /**
   * @returns whether the job is a retry that is due now, or was made due by this call
   * @throws LedgerError of a command
   */
  async runOne(group: string, { topic, queueId }: QueueState, offset: number, asked: Asked): Promise<boolean> {
    const { replica, state } = this.#context;
    const retry = (): Checkpoint | undefined => {
      const checkpoint = state.pop.queue(group, topic.id, queueId)?.checkpointWith(offset);
      return checkpoint !== undefined && stateOfCheckpoint(checkpoint, replica.logTimeMs()) === 'retrying'
        ? checkpoint
        : undefined;
    };
    const waiting = retry();
    const isEarly = waiting !== undefined && !this.#isDue(waiting);
    if (isEarly && (await this.#start(topic, [[group, topic.id, queueId, waiting.id, offset]], asked)) > 0) return true;
    const now = retry();
    return now !== undefined && this.#isDue(now);
  }

  /**
   * Makes jobs due that handlers have postponed.
   * @param offsets of jobs that may be postponed; the others are ignored
   * @returns whether it has made any job due
   * @throws LedgerError of a command
   */
  async runPostponed(
    group: string,
    { topic, queueId }: QueueState,
    offsets: readonly number[],
    asked: Asked,
  ): Promise<boolean> {
    const { replica, state } = this.#context;
    const receipts = [...new Set(offsets)].flatMap((offset): PopReceipt[] => {
      const checkpoint = state.pop.queue(group, topic.id, queueId)?.checkpointWith(offset);
      return checkpoint !== undefined && isPostponed(checkpoint, replica.logTimeMs())
        ? [[group, topic.id, queueId, checkpoint.id, offset]]
        : [];
    });
    // Only the last command carries the request's key, which says that the request is done. If the leader is lost
    // before that command, the repeated request does the rest.
    const last = receipts.splice(-1);
    let started = 0;
    while (receipts.length > 0)
      started += await this.#start(topic, receipts.splice(0, PIECE), { ...asked, key: null }, Phase.returned);
    return started + (await this.#start(topic, last, asked, Phase.returned)) > 0;
  }

  /**
   * Makes the retries of a job queue due, for as long as one request may take.
   * @param upTo `newestToken` when the client began
   * @param only default: all retries
   * @throws LedgerError of a command
   */
  async runAll(
    group: string,
    topic: TopicState,
    upTo: number,
    asked: Asked,
    only?: Chosen,
  ): Promise<{ readonly started: number; readonly hasMore: boolean }> {
    const { clock, leadership, scheduler } = this.#context;
    const endMs = clock.monotonicMs() + MAX_RUN_MS;
    const piece: PopReceipt[] = [];
    let started = 0;
    for (const [queueId, checkpoint] of this.#checkpoints(group, topic, only)) {
      // A failure always has a checkpoint of its own.
      const { phase, failureToken = checkpoint.id } = checkpoint.delivery;
      if (phase === Phase.failed && failureToken <= upTo && !this.#isDue(checkpoint))
        piece.push([group, topic.id, queueId, checkpoint.id, checkpoint.firstLeft()]);
      if (scheduler.shouldYield(1)) await scheduler.pause('request');
      if (piece.length < PIECE) continue;
      started += await this.#start(topic, piece.splice(0), asked);
      if (clock.monotonicMs() >= endMs) return { started, hasMore: true };
    }
    started += await this.#start(topic, piece, asked);
    // A replica that has ceased to lead may have replaced its tables during the pass.
    return { started, hasMore: !leadership.ready };
  }

  *#checkpoints(group: string, topic: TopicState, only: Chosen): Generator<readonly [queueId: number, Checkpoint]> {
    const { state } = this.#context;
    for (const { queueId, offset } of only ?? []) {
      const checkpoint = state.pop.queue(group, topic.id, queueId)?.checkpointWith(offset);
      if (checkpoint !== undefined) yield [queueId, checkpoint];
    }
    if (only !== undefined) return;
    for (const { queueId } of topic.queues)
      for (const checkpoint of state.pop.queue(group, topic.id, queueId)?.checkpoints.values() ?? [])
        yield [queueId, checkpoint];
  }

  #isDue({ invisibleUntilMs }: Checkpoint): boolean {
    return invisibleUntilMs <= this.#context.replica.logTimeMs();
  }

  /**
   * Makes the jobs of the receipts due now.
   * @param receipts of one group
   * @returns the number of receipts that were still valid
   */
  async #start(
    topic: TopicState,
    receipts: readonly PopReceipt[],
    asked: Asked,
    phase: PhaseNumber = Phase.failed,
  ): Promise<number> {
    const group = receipts[0]?.[0];
    if (group === undefined) return 0;
    const propose = (receipt: PopReceipt): Promise<ErrorCode | null> =>
      new Promise((done) =>
        this.#commands.propose({ type: 'popChangePhase', receipt, invisibleMs: 0, phase }, done, [], asked),
      );
    const errors = await Promise.all(receipts.map(propose));
    this.#receipts.hastened(topic.name, group);
    const error = errors.find((each) => each !== null && each !== 'RECEIPT_EXPIRED') ?? null;
    if (error !== null) throw refusalError(this.#context, error, { topic: topic.name, group });
    return errors.filter((each) => each === null).length;
  }
}
