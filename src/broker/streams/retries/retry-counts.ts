import { within } from '../../../io/waits.ts';
import { retryTopicOf } from '../../../protocol/names.ts';
import type { BrokerContext } from '../../context.ts';
import { recount } from '../../sending/delay/recount.ts';
import { type ByOrigin, NO_RETRIES } from '../../sending/delay/state/retry-tally.ts';
import { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import { REFERENCE_BYTES } from '../../sending/references/state/delivery.ts';
import type { Reader } from '../pull/reader.ts';

/** A request waits this long for a recount. The recount goes on without it. */
const MAX_WAIT_MS = 1_000;

/**
 * Tells how many retries of a stream wait for their time. Such a retry is only a timer, so it is no part of any lag.
 * The lists and descriptions of consumer groups show the number, and `unfinished-retries.ts` refuses changes that would
 * leave these retries without a consumer.
 *
 * Every replica keeps a tally as it applies the log. A snapshot has none, and a timer's index unit does not name its
 * group. So the first question after a restore begins a recount: it starts an empty tally, and reads from the log the
 * timers that waited at that moment. Apply enters all later changes in the same tally, so the sum is exact however long
 * the reading takes.
 */
export class RetryCounts {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  #recounting: Promise<void> | null = null;

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#references = new WaitingReferences(context, reader);
  }

  /** The group's waiting retries, by the id of the topic that they came from; null while they are being counted. */
  byOrigin(group: string): ByOrigin | null {
    const { timers, topics } = this.#context.state;
    const retryTopic = topics.named(retryTopicOf(group));
    if (retryTopic === undefined) return NO_RETRIES;
    if (timers.retries.isComplete) return timers.retries.of(retryTopic.id);

    void this.#recount();
    return null;
  }

  /** @param topic default: all @returns null while they are being counted */
  of(group: string, topic = ''): number | null {
    const byOrigin = this.byOrigin(group);
    if (byOrigin === null) return null;
    if (topic !== '') return byOrigin.get(this.#context.state.topics.named(topic)?.id ?? -1) ?? 0;

    let sum = 0;
    for (const messages of byOrigin.values()) sum += messages;
    return sum;
  }

  /** Calls `read` as soon as the counts are known, and after a second at the latest. @param group default: all */
  whenCounted<T>(read: () => T | Promise<T>, group?: string): T | Promise<T> {
    const { clock, state } = this.#context;
    const isKnown = group === undefined ? state.timers.retries.isComplete : this.byOrigin(group) !== null;
    return isKnown ? read() : within(clock, MAX_WAIT_MS, this.#recount()).then(read);
  }

  #recount(): Promise<void> {
    this.#recounting ??= this.#readTimers()
      // A part was trimmed meanwhile, or is damaged, which its reader has reported. The next question begins again.
      .catch(() => {})
      .finally(() => {
        this.#recounting = null;
      });
    return this.#recounting;
  }

  async #readTimers(): Promise<void> {
    const { leadership, scheduler, state } = this.#context;
    // The question may come from a callback of apply, and the moment must lie between two entries.
    await scheduler.pause('background');
    if (!leadership.ready) return;

    const tally = state.timers.restartTally();
    tally.isComplete = await recount(this.#context, async (units) => {
      const ofReferences = units.filter(({ sizeBytes }) => sizeBytes === REFERENCE_BYTES);
      for (const reference of await this.#references.of(ofReferences)) tally.add(reference);
    });
  }
}
