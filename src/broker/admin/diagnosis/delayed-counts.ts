import { within } from '../../../io/waits.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { ResponseBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import { recount } from '../../sending/delay/recount.ts';
import { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import type { Reader } from '../../streams/pull/reader.ts';

/** A request waits this long for a recount, and then gets a lower bound. The recount goes on without it. */
const MAX_WAIT_MS = 1_000;

export interface DelayedCount {
  readonly byTopicId: ReadonlyMap<number, number>;
  readonly isComplete: boolean;
}

/**
 * Counts the delayed messages of each topic, for the counts and the health of job queues, and for moves. Every replica
 * updates a tally as it applies the log. But a snapshot has no tally, and timers are indexed only by time. So the first
 * request after a restore starts a recount, which reads the topic of each timer from the log.
 * `../../streams/retries/retry-counts.ts` does the same for retries.
 */
export class DelayedCounts {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  #recounting: Promise<void> | null = null;

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#references = new WaitingReferences(context, reader);
  }

  async all(): Promise<DelayedCount> {
    const { clock, state } = this.#context;
    if (!state.timers.sends.isComplete) await within(clock, MAX_WAIT_MS, this.#recount());

    // An incomplete tally may have subtracted a delivered timer that it never added, and so be negative.
    const { byTopicId, isComplete } = state.timers.sends;
    return { byTopicId: new Map([...byTopicId].filter(([, messages]) => messages > 0)), isComplete };
  }

  async of(topic: string): Promise<ResponseBody<'delayCount'>> {
    const { byTopicId, isComplete } = await this.all();
    return { messages: byTopicId.get(this.#context.state.topics.named(topic)?.id ?? -1) ?? 0, isComplete };
  }

  #recount(): Promise<void> {
    this.#recounting ??= this.#readTimers()
      .catch((error: unknown) => {
        // A part of the log is being repaired, or was trimmed meanwhile. The next question begins again.
        if (!(error instanceof LedgerError)) throw error;
      })
      .finally(() => {
        this.#context.state.timers.cancelled.onChange = null;
        this.#recounting = null;
      });
    return this.#recounting;
  }

  async #readTimers(): Promise<void> {
    const { leadership, scheduler, state } = this.#context;
    const { cancelled } = state.timers;
    // The caller may run within apply, but the recount must begin between two entries.
    await scheduler.pause('request');
    if (!leadership.ready) return;

    // Apply subtracts later cancellations from the new tally. So the recount must subtract only those that a batch has
    // now, or they would count twice.
    const tally = state.timers.restartSendTally();
    const cancelledSince = new Map<number, number>();
    cancelled.onChange = (position, rows): void =>
      void cancelledSince.set(position, (cancelledSince.get(position) ?? 0) + rows);

    tally.isComplete = await recount(this.#context, async (units) => {
      for (const { topicId, count, attempts, position } of await this.#references.of(units)) {
        const cancelledBefore = (cancelled.of(position)?.length ?? 0) - (cancelledSince.get(position) ?? 0);
        if (attempts === 0) tally.change(topicId, count - cancelledBefore);
      }
    });
  }
}
