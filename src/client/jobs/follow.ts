import { LedgerError } from '../../protocol/errors.ts';
import { EVENT_FIELD_NAMES, EVENT_FIELDS, type EventPage, type EventQuery } from '../admin/job-events.ts';
import type { JobEvent } from '../admin/job-history.ts';
import type { ClientCore } from '../client-core.ts';
import { withMethods } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import { isLasting } from '../results/waiting.ts';

/** Options of follow(). */
export interface FollowOptions extends EventQuery {
  /** Ends the loop, without an error. */
  readonly signal?: AbortSignal | undefined;
}

const FOLLOW_OPTIONS = new Shape<FollowOptions>(
  'options of follow()',
  { ...EVENT_FIELDS, signal: withMethods<AbortSignal>('an AbortSignal', 'addEventListener') },
  { known: EVENT_FIELD_NAMES },
);

const RETRY_MS = 1_000;

/** As JobEvents.page(). */
type ReadPage = (query: EventQuery, waitMs?: number) => Promise<EventPage>;

/**
 * Reads the first page, which fixes the beginning, and returns the events of all pages.
 * @throws as JobEvents.page()
 */
export async function followEvents(
  core: ClientCore,
  topic: string,
  read: ReadPage,
  options: FollowOptions,
): Promise<AsyncIterableIterator<JobEvent>> {
  const { signal, ...query } = FOLLOW_OPTIONS.read(options);
  const first = await unlessAborted(signal, () => read(query, 0));
  return eventsFrom(core, topic, first, (cursor) => read({ cursor, types: query.types }), signal);
}

/**
 * The events of a page and of all later ones. An outage only delays them.
 * @param first null: there is none, because the signal has ended the call
 * @throws LedgerError OFFSET_OUT_OF_RANGE, or a refusal that lasts
 */
export async function* eventsFrom(
  core: ClientCore,
  topic: string,
  first: EventPage | null,
  readAfter: (cursor: string) => Promise<EventPage>,
  signal: AbortSignal | undefined,
): AsyncGenerator<JobEvent> {
  const warn = ({ message }: LedgerError): void =>
    core.warnings.warn(`follow(${topic})`, () => `follow(${topic}): some events will come late: ${message}`);

  const pageAfter = async (cursor: string): Promise<EventPage | null> => {
    try {
      return await readAfter(cursor);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      if (error.code === 'CLOSED') return null;
      if (isLasting(error) || error.code === 'OFFSET_OUT_OF_RANGE') throw error;

      await core.sleep(RETRY_MS);
      warn(error);
      return { events: [], next: cursor, failed: [] };
    }
  };

  for (let page = first; page !== null;) {
    const { events, next, failed } = page;
    for (const { error } of failed) warn(error);
    for (const event of events) {
      if (signal?.aborted === true) return;
      yield event;
    }
    page = await unlessAborted(signal, () => pageAfter(next));
  }
}

/** @returns null as soon as the signal is aborted. The work goes on, and its outcome is ignored */
export async function unlessAborted<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T | null> {
  if (signal?.aborted === true) return null;

  const { promise: aborted, resolve } = Promise.withResolvers<null>();
  const abort = (): void => resolve(null);
  signal?.addEventListener('abort', abort);
  return Promise.race([aborted, work()]).finally(() => signal?.removeEventListener('abort', abort));
}
