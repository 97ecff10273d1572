import { AsyncLocalStorage } from 'node:async_hooks';
import { inCallersScope, inFreshScopes } from './async-context.ts';

/** A running user callback. close() of `owner` and of `client` waits for it. */
interface Callback {
  readonly owner: object;
  readonly client: object;
  isRunning: boolean;
  /** Its first argument, while it runs, or for good with `keepsSubject`. */
  subject: unknown;
  /** The callback that has called this one, and may be waiting for it. */
  caller: Callback | null;
}

const current = new AsyncLocalStorage<Callback | null>();

interface Marking<Subject> {
  /** The user starts it, perhaps inside another callback. Otherwise each call begins in the present context. */
  readonly isNested?: boolean;
  /** Whether code that a call leaves running still needs its subject. Otherwise such code must not keep it in memory. */
  readonly keepsSubject?: (subject: Subject) => boolean;
}

/** Wraps `callback`, so that closingFor() can detect a close() that is called inside it. */
export function waitedFor<A extends unknown[], R>(
  client: object,
  owner: object,
  callback: (...given: A) => R,
  { isNested = false, keepsSubject }: Marking<A[0]> = {},
): (...given: A) => R {
  const marked = (...given: A): R => {
    const caller = isNested ? (current.getStore() ?? null) : null;
    const call: Callback = { owner, client, isRunning: true, subject: given[0], caller };
    const end = (): void => {
      call.isRunning = false;
      if (keepsSubject?.(call.subject) !== true) call.subject = null;
      call.caller = null;
    };
    // The scope ends with the call, so run() would restore the store in vain, which costs as much as setting it.
    current.enterWith(call);
    let result: R | undefined;
    // No catch: to throw an error again, V8 would look up the place in the source again.
    try {
      result = callback(...given);
      return result;
    } finally {
      if (result instanceof Promise) result.then(end, end);
      else end();
    }
  };
  return isNested ? (...given) => inCallersScope(marked)(...given) : inFreshScopes(marked);
}

/** The first arguments of the callbacks from which this is called, such as the messages of a handler. */
export function subjectsOfCallbacks(): unknown[] {
  const subjects: unknown[] = [];
  for (let call = current.getStore(); call; call = call.caller) subjects.push(call.subject);
  return subjects;
}

/**
 * Runs `work` as if it was not called inside a callback, so that each close() in it waits until everything is closed.
 */
export function outsideCallbacks<R>(work: () => R): R {
  return current.run(null, work);
}

/**
 * Returns the promise that close() gives to its caller. A callback that waited for the complete close would wait for
 * itself. It gets a resolved promise instead; its message is finished and committed after it has returned.
 * @param closed the client, consumer or producer that is closing
 */
export function closingFor(closed: object, closing: Promise<void>): Promise<void> {
  for (let call = current.getStore(); call?.isRunning === true; call = call.caller)
    if (call.owner === closed || call.client === closed) return Promise.resolve();
  return closing;
}
