import { AssertionError } from '../../../base/assert.ts';
import { readU32 } from '../../../base/bytes.ts';
import { sleep } from '../../../io/waits.ts';
import { lostResultsText } from '../../../protocol/backlog-texts.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { RESULTS_TOPIC, type ResultsTopic } from '../../../protocol/names.ts';
import { EntryType } from '../../../replica/types.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import { type BrokerContext, refusalCode } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { ANY_REQUEST, refusalError } from '../../requests/refusals/causes.ts';
import type { DiskGuard } from '../../storage/retention/disk-guard.ts';
import { DISK_THRESHOLDS } from '../../storage/retention/disk-thresholds.ts';
import type { ReaderParts } from './kept-reader.ts';
import { batchesOf } from './result-batch.ts';
import type { Unpreserved } from './state.ts';
import { type Round, UnpreservedReader } from './unpreserved-reader.ts';

const RETRY_MS = 1_000;
/** preserveNow() waits for WAIT_MS, which is below the timeout of a client, and checks the state every LOOK_MS. */
const WAIT_MS = 8_000;
const LOOK_MS = 5;
/** After so many failures in a row, trims stop waiting: a note that cannot be repaired must not pin the log. */
const MAX_FAILURES = 600;
/**
 * The default quota follows the size of the disks, but only if it differs by more than this share. The size of some
 * volumes changes all the time, and each new quota makes retention plan again.
 */
const QUOTA_TOLERANCE = 0.05;
/** These errors end by themselves, and are not worth a warning. */
const PASSING: ReadonlySet<string> = new Set(['BUSY', 'FENCED', 'NOT_LEADER', 'NOT_READY']);

interface Parts extends ReaderParts {
  readonly commands: PendingCommands;
  readonly disks: DiskGuard;
}

/**
 * # Results that outlast the log
 *
 * A result is a note, and retention deletes it with its segment. But a job that waits for it may be delayed for weeks.
 * So:
 *
 *  1. Apply counts the results of each segment, and lists their entries in the key index (`state.ts`).
 *  2. When the segment is closed, the leader *preserves* them: it sends them to a hidden topic, and moves a cursor. A
 *     new leader goes on from the cursor, and may preserve one round twice. Large results have their own topic, so that
 *     they cannot displace the others.
 *  3. An extended retention keeps these topics, within a quota. Apply counts the results that go before their time.
 *  4. Readers try the notes that are not preserved, and then the topics (`kept-reader.ts`).
 *
 * Results yield to messages: preservation stops before sends are refused, and only trims that can wait for the archive
 * wait for it.
 */
export class ResultPreserver implements Deadline, Lifecycle {
  readonly #parts: Parts;
  readonly #context: BrokerContext;
  readonly #unpreserved: UnpreservedReader;
  /** A segment is being preserved, or waits for its next try. */
  #isBusy = false;
  #failures = 0;
  /** Set by preserveNow(): the results before this position do not wait for the end of their segment. */
  #urgentTo = 0;
  dueMs = 0;
  slot = -1;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#context = parts.context;
    this.#unpreserved = new UnpreservedReader(parts);
    const { leadership, metrics, state } = parts.context;
    state.keptResults.onLost = (results, lost) => {
      if (leadership.leader) metrics.event('results deleted early', { results, cause: lostResultsText(lost) });
    };
  }

  /**
   * The position of the oldest unpreserved result. Retention does not trim beyond it, if the trim can wait. Infinity if
   * preservation has no room or keeps failing: a trim must never wait for copies that need the trim's space.
   */
  neededFrom(): number {
    const canPreserve = this.#hasRoom && this.#failures < MAX_FAILURES;
    return (canPreserve ? this.#context.state.keptResults.unpreserved[0]?.from : undefined) ?? Number.POSITIVE_INFINITY;
  }

  /** The quota of all results. The state learns the default only when the first results are preserved. */
  get quotaBytes(): number {
    const { retentions, topics } = this.#context.state;
    const isDecided = retentions.has(RESULTS_TOPIC) || topics.hidden().length > 0;
    return isDecided ? retentions.ofResults.maxBytes : this.#parts.disks.defaultQuotaBytes;
  }

  get #hasRoom(): boolean {
    const { refusesSends, usedPercent } = this.#parts.disks;
    return !refusesSends && usedPercent < DISK_THRESHOLDS.packing;
  }

  /**
   * Resolves when all results that are applied now are preserved, so that no trim can lose them. The removal of a
   * finished job calls it for its tombstone.
   * @throws LedgerError DISK_FULL, BUSY, or that of a lost leadership
   */
  async preserveNow(): Promise<void> {
    const { clock, leadership, state } = this.#context;
    const { endPosition, keptResults } = state;
    const { lost } = keptResults;
    const untilMs = clock.monotonicMs() + WAIT_MS;
    this.#urgentTo = endPosition;
    this.afterApply();

    while (keptResults.lost === lost && clock.monotonicMs() < untilMs) {
      if (keptResults.unpreserved.every(({ from }) => from >= endPosition)) return;
      if (!leadership.ready) throw refusalError(this.#context, leadership.refusal() ?? 'NOT_READY', ANY_REQUEST);
      if (!this.#hasRoom) {
        const cause = `the disks of broker group ${state.brokerName} are too full to store a lasting change of results`;
        throw new LedgerError('DISK_FULL', `${cause}: free space, and repeat the call`);
      }
      await sleep(clock, LOOK_MS);
    }
    throw new LedgerError('BUSY', 'the change of results is not stored for good yet; try again');
  }

  afterApply(): void {
    const { leadership, state } = this.#context;
    if (this.#isBusy || !leadership.ready) return;

    const [topic] = state.topics.hidden();
    const oldest = state.keptResults.unpreserved.find(this.#isDue);
    // If `retentionBytes` was lowered, the quota must follow now, and not with the next preservation. Otherwise the
    // preserved results would keep the log above that limit.
    if (
      topic !== undefined &&
      state.retentions.defaultResultBytes > (1 + QUOTA_TOLERANCE) * this.#parts.disks.defaultQuotaBytes
    )
      this.#run(this.#lowerQuota(topic.name as ResultsTopic), state.startPosition());
    else if (oldest !== undefined) this.#run(this.#preserve(oldest, leadership.signal), oldest.from);
  }

  readonly #isDue = ({ from, to }: Unpreserved): boolean =>
    to <= (this.#context.state.segments.bases.at(-1) ?? 0) || from < this.#urgentTo;

  #run(work: Promise<boolean>, position: number): void {
    const { deadlines, leadership } = this.#context;
    const { signal } = leadership;
    this.#isBusy = true;
    void work
      .catch((error: unknown) => this.#failed(error, position, signal))
      .then((isDone) => {
        if (!signal.aborted) deadlines.set(this, isDone ? 0 : RETRY_MS);
      });
  }

  due(): void {
    this.#isBusy = false;
    this.afterApply();
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#isBusy = false;
    this.#failures = 0;
  }

  /** @returns false if preservation has to wait for room on the disks, or the leadership has ended */
  async #preserve(unpreserved: Readonly<Unpreserved>, signal: AbortSignal): Promise<boolean> {
    const { smallestBytes } = this.#parts.disks;
    if (smallestBytes === null || !this.#hasRoom) return false;
    const topic = await this.#open(unpreserved.topic);

    for await (const round of this.#unpreserved.rounds(unpreserved, signal)) {
      if (signal.aborted || !this.#hasRoom) return false;
      await this.#send(topic, round);
      this.#failures = 0;
    }
    return true;
  }

  async #lowerQuota(topic: ResultsTopic): Promise<true> {
    await this.#parts.commands.commit({
      type: 'resultsOpen',
      topic,
      defaultBytes: this.#parts.disks.defaultQuotaBytes,
    });
    return true;
  }

  async #open(name: ResultsTopic): Promise<TopicState> {
    const { state } = this.#context;
    const defaultBytes = this.#parts.disks.defaultQuotaBytes;
    const isCurrent = Math.abs(state.retentions.defaultResultBytes - defaultBytes) <= QUOTA_TOLERANCE * defaultBytes;

    const find = (): TopicState | undefined => state.topics.hidden().find((topic) => topic.name === name);
    if (find() === undefined || !isCurrent)
      await this.#parts.commands.commit({ type: 'resultsOpen', topic: name, defaultBytes });
    return find() as TopicState;
  }

  /** Proposes the batches and their command in one turn, and so in one term. */
  async #send({ id }: TopicState, { results, ...cursor }: Round): Promise<void> {
    const { replica, state } = this.#context;
    for (const batch of batchesOf(results, state.logTimeMs)) {
      const index = replica.propose(EntryType.batch, id, 0, readU32(batch, 0), batch);
      if (typeof index === 'string')
        throw new LedgerError(refusalCode(index), `a batch of results was not proposed: ${index}`);
    }
    await this.#parts.commands.commit({ type: 'resultsPacked', ...cursor });
  }

  #failed(error: unknown, position: number, signal: AbortSignal): false {
    if (error instanceof AssertionError) throw error;
    if (signal.aborted || (error instanceof LedgerError && PASSING.has(error.code))) return false;
    if (this.#failures++ % MAX_FAILURES === 0)
      this.#context.metrics.event('results not packed', { position, error: String(error) });
    return false;
  }
}
