/**
 * An operation on one object. It took effect between the two times; with `maybe` at any time after the first, or never.
 */
export interface TimedOperation<O> {
  readonly operation: O;
  readonly invokedAt: number;
  /** Infinity with `maybe`. */
  readonly completedAt: number;
  readonly maybe: boolean;
}

/**
 * Sequential specification of an object: the state after an operation, or undefined if its result is impossible in that
 * state.
 */
export interface Model<S, O> {
  readonly initial: S;
  step(state: S, operation: O): S | undefined;
  /** @returns a string that is equal for equal states */
  key(state: S): string;
}

export interface LinearizableResult {
  /** unknown: the search reached its limit of steps. */
  readonly verdict: 'linearizable' | 'not linearizable' | 'unknown';
  /** The longest valid order that the search found, as indexes into the given operations. */
  readonly longest: readonly number[];
  readonly steps: number;
}

/** Wing, Gong: Testing and verifying concurrent objects (1993); Lowe: Testing for linearizability (2017). */
export const MAX_STEPS = 2_000_000;

/** Invocation or end of an operation in the list that the search works on. */
interface Event {
  readonly id: number;
  /** The end that belongs to an invocation; null for an end. */
  readonly end: Event | null;
  before: Event | null;
  after: Event | null;
}

/**
 * Searches for an order of the operations that respects their times and the model. Remembers visited configurations
 * (the set of ordered operations and the state), so that none is searched twice.
 */
export function linearizable<S, O>(
  model: Model<S, O>,
  operations: readonly TimedOperation<O>[],
  maxSteps = MAX_STEPS,
): LinearizableResult {
  const head = eventsOf(operations);
  const tried = new Set<string>();
  const done = new Uint8Array(operations.length);
  const chosen: { readonly event: Event; readonly state: S }[] = [];
  let longest: readonly number[] = [];
  let needed = operations.filter(({ maybe }) => !maybe).length;
  let state = model.initial;
  let steps = 0;
  let event = head.after;
  while (needed > 0) {
    if (steps++ >= maxSteps) return { verdict: 'unknown', longest, steps };
    if (event === null || event.end === null) {
      // This operation ended but is not ordered yet, and all candidates before its end were tried: undo the last
      // choice.
      const last = chosen.pop();
      if (last === undefined) return { verdict: 'not linearizable', longest, steps };
      state = last.state;
      done[last.event.id] = 0;
      put(last.event);
      if (!(operations[last.event.id] as TimedOperation<O>).maybe) needed++;
      event = last.event.after;
      continue;
    }
    const { operation, maybe } = operations[event.id] as TimedOperation<O>;
    const next = model.step(state, operation);
    if (next !== undefined) {
      done[event.id] = 1;
      const configuration = `${model.key(next)} ${Buffer.from(done).toString('latin1')}`;
      if (!tried.has(configuration)) {
        tried.add(configuration);
        chosen.push({ event, state });
        if (chosen.length > longest.length) longest = chosen.map((choice) => choice.event.id);
        state = next;
        take(event);
        if (!maybe) needed--;
        event = head.after;
        continue;
      }
      done[event.id] = 0;
    }
    event = event.after;
  }
  return { verdict: 'linearizable', longest, steps };
}

/** @returns the list's head, which has no operation */
function eventsOf(operations: readonly TimedOperation<unknown>[]): Event {
  const timed: { readonly at: number; readonly isEnd: boolean; readonly event: Event }[] = [];
  operations.forEach(({ invokedAt, completedAt, maybe }, id) => {
    const end: Event = { id, end: null, before: null, after: null };
    timed.push({ at: invokedAt, isEnd: false, event: { id, end, before: null, after: null } });
    if (!maybe) timed.push({ at: completedAt, isEnd: true, event: end });
  });
  // At equal times the invocation comes first, so that the operations overlap.
  timed.sort((a, b) => a.at - b.at || Number(a.isEnd) - Number(b.isEnd));
  const head: Event = { id: -1, end: null, before: null, after: null };
  let last = head;
  for (const { event } of timed) {
    last.after = event;
    event.before = last;
    last = event;
  }
  return head;
}

function unlink(event: Event): void {
  (event.before as Event).after = event.after;
  if (event.after !== null) event.after.before = event.before;
}

function relink(event: Event): void {
  (event.before as Event).after = event;
  if (event.after !== null) event.after.before = event;
}

function take(event: Event): void {
  unlink(event);
  // The end of a `maybe` operation is not in the list, so it has no neighbour.
  if (event.end?.before != null) unlink(event.end);
}

/** Reverts take(). Must be called in reverse order, so that the neighbours match. */
function put(event: Event): void {
  if (event.end?.before != null) relink(event.end);
  relink(event);
}
