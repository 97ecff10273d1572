import { AssertionError } from '../../../../base/assert.ts';
import { UnitBatch } from '../../../../log/indexes/consume-queue-types.ts';
import { LedgerError } from '../../../../protocol/errors.ts';
import { isResultsTopic } from '../../../../protocol/names.ts';
import type { LongerRetention } from '../../../../protocol/operations/retentions.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { Lifecycle } from '../../../lifecycle.ts';
import { StateLimits } from '../../../limits.ts';
import type { Deadline } from '../../../requests/deadlines.ts';
import { messagesPerRun, runLimitsOf } from './state/run-limits.ts';
import { BATCHES_PER_RUN, RunCounter } from './state/runs.ts';

/** Share of the retained units from which sends are refused. The rest is for results, and for errors of the estimate. */
const FULL_SHARE = 0.75;
/** The log may have many millions of a queue's batches, so the first ones stand for all. */
const SAMPLED_BATCHES = 256;

interface Sample {
  readonly batches: number;
  readonly messages: number;
  readonly bytes: number;
}

/**
 * Refuses sends to topics with an extended retention before the state's table of retained units is full, since a trim
 * would then delete messages before their time. The leader estimates regularly how many units these topics will need,
 * and the send path asks refusal(). Unread topics and results do not count: a full table drops their units first
 * (`state/retained-trim.ts`).
 */
export class RetainedRoom implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  #isFull = false;
  #isMeasuring = false;
  /** `retentions.changes` when the last measurement began. */
  #changes = -1;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  refusal({ name }: TopicState): LedgerError | null {
    const { brokerName, retentions } = this.#context.state;
    if (!this.#isFull || !retentions.has(name)) return null;

    const cause = `broker group ${brokerName} cannot keep more messages of ${name} for their longer retention: its table of ${StateLimits.maxRetainedUnits} runs of kept messages is nearly full`;
    const remedy =
      'Run `ledgermq retention remove NAME` for a topic that `ledgermq retention list` shows, lower its hours or its size, consume old backlogs, or add a broker group';
    return new LedgerError('TOO_MANY', `${cause}. ${remedy}`);
  }

  afterApply(): void {
    if (this.#changes !== this.#context.state.retentions.changes) this.due();
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#isFull = false;
    this.#isMeasuring = false;
    this.#changes = -1;
  }

  due(): void {
    const { deadlines, leadership, limits, state } = this.#context;
    if (!leadership.ready) return;
    if (state.retentions.size > 0) deadlines.set(this, limits.retentionCheckMs);
    if (this.#isMeasuring) return;

    this.#changes = state.retentions.changes;
    this.#isMeasuring = state.retentions.size > 0;
    if (!this.#isMeasuring) {
      this.#isFull = false;
      return;
    }

    const { signal } = leadership;
    void this.#measure()
      .catch((error: unknown) => {
        // A trim has removed what was being read, or it is being repaired. The last result stays until the next check.
        if (error instanceof AssertionError) throw error;
        return this.#isFull;
      })
      .then((isFull) => {
        if (signal.aborted) return;
        this.#isFull = isFull;
        this.#isMeasuring = false;
      });
  }

  /** @returns whether the table is full */
  async #measure(): Promise<boolean> {
    const { replica, scheduler, state } = this.#context;
    const limit = FULL_SHARE * StateLimits.maxRetainedUnits;
    await scheduler.pause('background');

    let units = 0;
    for (const topic of state.retained.topics()) {
      const retention = this.#setFor(topic);
      if (retention === undefined) continue;

      for (const queue of topic.queues) {
        units += (await this.#unitsOfCopies(queue)) + (await this.#unitsOfLog(queue, retention));
        if (scheduler.shouldYield(1)) await scheduler.pause('background');
      }
    }

    // The search for backlogs is long, and mostly cannot change the result.
    if (units <= limit && units + state.retained.size > limit) {
      const moment = { logTimeMs: replica.logTimeMs(), upTo: state.endPosition };
      const kept = await scheduler.run(state.backlogs.keptOffsets(moment, scheduler), { priority: 'background' });
      for (const [{ retained, topic }, from] of kept) {
        if (retained !== null && this.#setFor(topic) === undefined)
          units += retained.units.length - retained.indexOf(from);
        if (scheduler.shouldYield(1)) await scheduler.pause('background');
      }
    }
    return units > limit;
  }

  /** The extended retention that an operator has set for a topic, except that of results. */
  #setFor(topic: TopicState): LongerRetention | undefined {
    return isResultsTopic(topic.name) ? undefined : this.#context.state.retentions.of(topic);
  }

  /** Copies from before feature level 14 have a unit for each batch, and count as they will be joined. */
  async #unitsOfCopies({ retained, topic }: QueueState): Promise<number> {
    const { scheduler, state } = this.#context;
    const runs = new RunCounter(runLimitsOf(topic, state));
    let units = 0;
    for (const { logTimeMs, run, sizeBytes } of retained?.units ?? []) {
      units += run === undefined ? runs.add(logTimeMs, sizeBytes) : 1;
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
    }
    return units;
  }

  /** Estimates the units that a queue's messages in the log will need. */
  async #unitsOfLog(queue: QueueState, { maxBytes }: LongerRetention): Promise<number> {
    const { retained, topic, logMinOffset, nextOffset } = queue;
    const from = Math.max(logMinOffset, retained?.end ?? 0);
    const sample = nextOffset - from > BATCHES_PER_RUN ? await this.#sample(queue, from) : null;

    // A delayed message has only a reference in the log, so copies know the sizes better.
    const sizes = retained ?? sample;
    if (sizes === null) return Math.min(1, nextOffset - from);

    const freeBytes = Math.max(0, maxBytes / topic.queues.length - (retained?.bytes ?? 0));
    const messages = Math.min(nextOffset - from, (freeBytes * sizes.messages) / sizes.bytes);
    const perBatch = sample === null ? 1 : sample.messages / sample.batches;
    return Math.ceil(messages / messagesPerRun(sizes, runLimitsOf(topic, this.#context.state), perBatch));
  }

  /** @returns null if the log has no batch from that offset on */
  async #sample({ index }: QueueState, from: number): Promise<Sample | null> {
    const read = new UnitBatch(SAMPLED_BATCHES);
    const sample = { batches: await index.readUnits(from, SAMPLED_BATCHES, read), messages: 0, bytes: 0 };
    for (let i = 0; i < sample.batches; i++) {
      sample.messages += read.count[i] as number;
      sample.bytes += read.sizeBytes[i] as number;
    }
    return sample.batches === 0 ? null : sample;
  }
}
