import { useEffect, useState } from 'preact/hooks';
import type { PageName, Pages } from '../api/pages.ts';
import type { Query } from './address.ts';
import { askPage, RequestError } from './connection.ts';

/** The newest answer for a page, and what went wrong since. */
export interface Feed<N extends PageName> {
  readonly answer: Pages[N] | null;
  /** Time of the browser's monotonic clock at which the answer came. */
  readonly answeredAt: number;
  /** The last request failed. An earlier answer stays, unless the error withdraws it. */
  readonly error: RequestError | null;
  /** Asks at once. */
  readonly refresh: () => void;
}

/** What a page, or a part of one, asks for. */
export interface Source<N extends PageName> {
  readonly page: N;
  readonly query: Query;
  /** Names the object on the page. While it stays the same, an earlier answer is shown until the next one comes. */
  readonly subject: string;
  readonly everyMs: number;
}

/** Pause between requests while the server is still reading what the page lacks. */
const FILLING_MS = 1_000;

interface State {
  readonly subject: string;
  readonly answer: Pages[PageName] | null;
  readonly answeredAt: number;
  readonly error: RequestError | null;
}

/**
 * Asks for a page again and again while it is visible, and at once when `occasion` changes. One request runs at a time.
 * While filters and sorting change, the earlier answer stays; with another `subject` it is dropped, so that one object
 * never shows the figures of another.
 * @param occasion must change with the query
 */
export function useFeed<N extends PageName>({ page, subject, query, everyMs }: Source<N>, occasion: unknown): Feed<N> {
  const empty: State = { subject, answer: null, answeredAt: 0, error: null };
  const [state, setState] = useState<State>(empty);
  const [wishes, setWishes] = useState(0);
  useEffect(() => {
    const stop = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    let isAsking = false;
    const ask = async (): Promise<void> => {
      if (isAsking || document.hidden) return;
      clearTimeout(timer);
      isAsking = true;
      const outcome = await outcomeOf(askPage(page, query, stop.signal));
      isAsking = false;
      if (stop.signal.aborted) return;
      setState((before) => ({ ...(before.subject === subject ? before : empty), ...outcome }));
      timer = setTimeout(() => void ask(), outcome.answer?.isFilling === true ? FILLING_MS : everyMs);
    };
    const onVisible = (): void => void ask();
    document.addEventListener('visibilitychange', onVisible);
    void ask();
    return () => {
      stop.abort();
      clearTimeout(timer);
      document.removeEventListener('visibilitychange', onVisible);
    };
  }, [occasion, wishes]);
  const { answer, answeredAt, error } = state.subject === subject ? state : empty;
  return { answer: answer as Pages[N] | null, answeredAt, error, refresh: () => setWishes((count) => count + 1) };
}

async function outcomeOf(asked: Promise<Pages[PageName]>): Promise<Partial<State>> {
  try {
    return { answer: await asked, answeredAt: performance.now(), error: null };
  } catch (error) {
    if (!(error instanceof RequestError))
      return { error: new RequestError({ code: 'BAD_ANSWER', message: String(error) }) };
    return error.withdraws ? { answer: null, error } : { error };
  }
}
