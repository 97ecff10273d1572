/** Composes a handler from its habits. */
import type { ConsumeContext, PoppedMessage } from '../../../../src/index.ts';
import {
  CHANGES,
  endingOf,
  FILTERS,
  type Habits,
  LEAVES_BEHIND,
  type Message,
  SETTLES,
  SORTS,
  TAKES,
  THROWS,
  type Work,
} from './habits.ts';
import type { Call, Journal } from './journal.ts';

const WRITE_MS = 5;
/** Longer than any call, and shorter than the delay of a retry. */
const LATE_MS = 100;

/** The handler of one consumer. */
export class Handler {
  /**
   * The calls in which the list of sinks had the length of the batch, before any call had shown that this is by chance.
   * A consumer cannot tell such a list from one with an element for each message.
   */
  readonly byChance: { readonly ids: readonly string[]; readonly hasFirstAttempt: boolean }[] = [];
  readonly #habits: Habits;
  readonly #hasBatches: boolean;
  readonly #journal: Journal;
  readonly #sleep: (ms: number) => Promise<void>;
  readonly #branches: (() => void)[] = [];
  #hasShownSinks = false;

  constructor(habits: Habits, hasBatches: boolean, journal: Journal, sleep: (ms: number) => Promise<void>) {
    this.#habits = habits;
    this.#hasBatches = hasBatches;
    this.#journal = journal;
    this.#sleep = sleep;
  }

  /** @param list the consumer's own argument, so that the habits reach it */
  handle(list: Message[], context: ConsumeContext): unknown {
    const { changes, leavesBehind } = this.#habits;
    const received = [...list];
    for (const branch of this.#branches.splice(0)) branch();

    const call = this.#journal.begin(received);
    void this.#sleep(LATE_MS).then(() => {
      // A handler of single messages that acknowledges after its success has not awaited its work.
      const isUnseen = leavesBehind === 'an acknowledgement' && !call.hasFailed && !this.#hasBatches;
      if (!isUnseen) this.#branches.push(() => LEAVES_BEHIND[leavesBehind](received, context));
    });

    const messages = this.#arrange(list);
    for (const message of messages) CHANGES[changes](message);
    return endingOf(this.#habits).end(this.#workOf(call, received, messages, context));
  }

  #arrange(list: Message[]): Message[] {
    const { sorts, filters, takes } = this.#habits;
    const filter = FILTERS[filters];
    const isNeeded = (message: Message): boolean => filter === null || !/[25]$/.test(this.#journal.idOf(message));
    for (const message of list) if (!isNeeded(message)) this.#journal.skip(this.#journal.idOf(message));

    SORTS[sorts](list);
    filter?.(list, isNeeded);
    return TAKES[takes](list).filter(isNeeded);
  }

  #workOf(call: Call, received: readonly Message[], messages: readonly Message[], context: ConsumeContext): Work {
    const journal = this.#journal;
    const write = (written: readonly Message[], sink = 0): object[] => {
      const ids = written.map((message) => journal.idOf(message));
      if (!journal.write(call, ids, sink)) throw THROWS[this.#habits.throws]();
      return written.map((message) => this.#finish(message));
    };

    return {
      messages,
      context,
      allAtOnce: () => write(messages),
      one: (message) => this.#sleep(WRITE_MS).then(() => write([message])[0] as object),
      all: async (sink) => {
        await this.#sleep(WRITE_MS);
        if (sink === 0) this.#noteChance(call, received);
        return write(messages, sink);
      },
    };
  }

  #noteChance({ ids }: Call, received: readonly Message[]): void {
    const hasFirstAttempt = received.some(({ reconsumeTimes }) => reconsumeTimes === 0);
    // The consumer sees the list a moment later, and calls may overlap.
    if (ids.length !== endingOf(this.#habits).sinks) void this.#sleep(WRITE_MS).then(() => this.#showSinks(ids));
    else if (!this.#hasShownSinks) this.byChance.push({ ids, hasFirstAttempt });
  }

  /** Promise.all() gives no list if a sink has failed. */
  #showSinks(ids: readonly string[]): void {
    this.#hasShownSinks ||= endingOf(this.#habits).needsBatches === true || ids.every((id) => this.#journal.isDone(id));
  }

  /** @returns the row of a message that was written */
  #finish(message: Message): object {
    const id = this.#journal.idOf(message);
    const row = { order: id };
    if (endingOf(this.#habits).hasNoRows !== true) this.#journal.withResult.add(id);

    const habit = SETTLES[this.#habits.settles];
    if (habit === null || !('ack' in message) || !this.#journal.isDone(id)) return row;

    const settle = () => Promise.allSettled(habit.settle(message as PoppedMessage, row));
    void (habit.isLate ? this.#sleep(LATE_MS).then(settle) : settle());
    return row;
  }
}
