import type { LedgerClient, MessageQueue, ScheduleOccurrence } from '../../../src/index.ts';

/** Schedules whose names begin with this are due every second, and make up for all missed occurrences. */
export const STEADY = 'steady';
export const STEADY_MS = 1_000;
/** The only schedule that is also removed and set again. */
export const TOGGLED = 'toggled';
/** Only the latest 1,000 missed occurrences are stored, so the first after a gap is about this late. */
const MADE_UP_MS = 999 * STEADY_MS;

export type StoredOccurrence = ScheduleOccurrence & { readonly storeTimeMs: number };

/** Messages of schedules that follow each other in one queue. */
export interface OccurrencePage {
  readonly offset: number;
  readonly stored: readonly StoredOccurrence[];
}

/** Reads from an offset, or from the first one that retention has left. */
export async function readOccurrences(
  client: LedgerClient,
  queue: MessageQueue,
  from: number,
): Promise<OccurrencePage> {
  const reader = client.pullConsumer();
  const offset = Math.max(from, (await reader.range(queue)).minOffset);
  const { messages } = await reader.pull(queue, offset, { waitMs: 0 });
  const stored = messages.map(({ schedule, storeTimeMs }) => ({ ...(schedule as ScheduleOccurrence), storeTimeMs }));
  return { offset: messages[0]?.offset ?? offset, stored };
}

/**
 * Follows the queues of schedules: no due time twice, none early, none missing beyond the policy, and one queue for
 * each schedule.
 */
export class Occurrences {
  count = 0;
  /** By queue: the next offset. */
  readonly #offsets = new Map<string, number>();
  /** By schedule. `isCut`: retention may have deleted later messages before they were read. */
  readonly #last = new Map<string, { readonly queue: string; readonly dueAtMs: number; isCut: boolean }>();

  offsetOf(queue: string): number {
    return this.#offsets.get(queue) ?? 0;
  }

  lastDueOf(name: string): number | null {
    return this.#last.get(name)?.dueAtMs ?? null;
  }

  /** @returns what is wrong, each as the kind and a text */
  read(queue: string, { offset, stored }: OccurrencePage): (readonly [kind: string, text: string])[] {
    const expected = this.offsetOf(queue);
    if (offset > expected) for (const last of this.#last.values()) last.isCut ||= last.queue === queue;
    this.#offsets.set(queue, Math.max(expected, offset + stored.length));
    return stored.slice(Math.max(0, expected - offset)).flatMap((each) => {
      const kind = this.#fault(queue, each);
      this.count++;
      if (!each.isExtra) this.#last.set(each.name, { queue, dueAtMs: each.dueAtMs, isCut: false });
      return kind === null ? [] : [[kind, `${queue} has ${JSON.stringify(each)}`] as const];
    });
  }

  #fault(queue: string, { name, dueAtMs, previousDueAtMs, isExtra, storeTimeMs }: StoredOccurrence): string | null {
    if (storeTimeMs < dueAtMs) return 'occurrence early';
    const last = this.#last.get(name);
    if (last === undefined || isExtra) return null;
    // After its removal it is another schedule, which begins at the present. If the clocks were set back, that is
    // before the last message.
    const isSetAgain = name === TOGGLED && previousDueAtMs === null;
    if (last.queue !== queue || (dueAtMs <= last.dueAtMs && !isSetAgain)) return 'occurrence twice';
    if (!last.isCut && !isSetAgain && previousDueAtMs !== last.dueAtMs) return 'occurrence missing';
    const isNext = previousDueAtMs === dueAtMs - STEADY_MS;
    return !name.startsWith(STEADY) || isNext || storeTimeMs - dueAtMs >= MADE_UP_MS ? null : 'occurrence missing';
  }
}
