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
  readonly #habits: Habits;
  readonly #journal: Journal;
  readonly #sleep: (ms: number) => Promise<void>;
  readonly #branches: (() => void)[] = [];

  constructor(habits: Habits, journal: Journal, sleep: (ms: number) => Promise<void>) {
    this.#habits = habits;
    this.#journal = journal;
    this.#sleep = sleep;
  }

  /** @param list the consumer's own argument, so that the habits reach it */
  handle(list: Message[], context: ConsumeContext): unknown {
    const { changes, leavesBehind } = this.#habits;
    const received = [...list];
    for (const branch of this.#branches.splice(0)) branch();

    const call = this.#journal.begin(received);
    void this.#sleep(LATE_MS).then(() => this.#branches.push(() => LEAVES_BEHIND[leavesBehind](received, context)));

    const messages = this.#arrange(list);
    for (const message of messages) CHANGES[changes](message);
    return endingOf(this.#habits).end(this.#workOf(call, received.length, messages, context));
  }

  #arrange(list: Message[]): Message[] {
    const { sorts, filters, takes } = this.#habits;
    const filter = FILTERS[filters];
    const isNeeded = (message: Message): boolean => filter === null || !/[25]$/.test(this.#journal.idOf(message));
    for (const message of list) if (!isNeeded(message)) this.#journal.skip(this.#journal.idOf(message));

    const sorted = SORTS[sorts](list);
    filter?.(sorted, isNeeded);
    return TAKES[takes](sorted).filter(isNeeded);
  }

  #workOf(call: Call, size: number, messages: readonly Message[], context: ConsumeContext): Work {
    const journal = this.#journal;
    const write = (written: readonly Message[], sink = 0): object[] => {
      const ids = written.map((message) => journal.idOf(message));
      if (!journal.write(call, ids, sink)) throw THROWS[this.#habits.throws]();
      return written.map((message) => this.#finish(message));
    };
    const oneAtOnce = (message: Message): object => write([message])[0] as object;

    return {
      messages,
      context,
      size,
      neglect: () => void Object.assign(call, { hasFailed: true }),
      allAtOnce: () => write(messages),
      oneAtOnce,
      one: (message) => this.#sleep(WRITE_MS).then(() => oneAtOnce(message)),
      all: (sink) => this.#sleep(WRITE_MS).then(() => write(messages, sink)),
    };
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
