import { AsyncLocalStorage } from 'node:async_hooks';

/** A running user callback. close() of `owner` and of `client` waits for it. */
interface Callback {
  readonly owner: object;
  readonly client: object;
  isRunning: boolean;
}

const current = new AsyncLocalStorage<Callback | null>();

/** Wraps `callback`, so that closingFor() can detect a close() that is called inside it. */
export function waitedFor<A extends unknown[], R>(client: object, owner: object, callback: (...given: A) => R): (...given: A) => R {
  return (...given) => {
    const call: Callback = { owner, client, isRunning: true };
    const end = (): void => {
      call.isRunning = false;
    };
    let result: R | undefined;
    // No catch: to throw an error again, V8 would look up the place in the source again.
    try {
      result = current.run(call, callback, ...given);
      return result;
    } finally {
      if (result instanceof Promise) result.then(end, end);
      else end();
    }
  };
}

/** Runs `work` as if it was not called inside a callback, so that each close() in it waits until everything is closed. */
export function outsideCallbacks<R>(work: () => R): R {
  return current.run(null, work);
}

/**
 * Returns the promise that close() gives to its caller. A callback that waited for the complete close would wait for itself. It gets a
 * resolved promise instead; its message is finished and committed after it has returned.
 * @param closed the client, consumer or producer that is closing
 */
export function closingFor(closed: object, closing: Promise<void>): Promise<void> {
  const call = current.getStore();
  const waitsForItself = call?.isRunning === true && (call.owner === closed || call.client === closed);
  return waitsForItself ? Promise.resolve() : closing;
}
