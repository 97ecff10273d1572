import { AsyncLocalStorage } from 'node:async_hooks';
import { inFreshScopes } from '../callbacks/async-context.ts';
import { isPromiseLike } from '../callbacks/promise-like.ts';

const NAMES = ['onError', 'onExpired', 'onSlowHandler'] as const;

type Listener = (...news: never[]) => unknown;
type WithListeners = { readonly [Name in (typeof NAMES)[number]]?: Listener | null | undefined };

/** One call of a listener. */
interface Call {
  /** It has called close() of its consumer, and may be waiting for that. */
  isExcused: boolean;
}

/**
 * The running calls of a consumer's onError, onExpired and onSlowHandler. No delivery waits for them, but close() does:
 * a listener may send an alert or add a job, which would fail once the client has closed.
 */
export class Listeners {
  static readonly #current = new AsyncLocalStorage<{ readonly owner: Listeners; readonly call: Call }>();
  readonly #running = new Set<Call>();
  #idle: PromiseWithResolvers<void> | null = null;

  /** @returns the options, whose listeners are tracked, and bound to the context of the caller (../callbacks/async-context.ts) */
  track<Options extends WithListeners>(options: Options): Options {
    const tracked = NAMES.flatMap((name) => (options[name] ? [[name, this.#tracked(options[name])]] : []));
    return { ...options, ...Object.fromEntries(tracked) };
  }

  /** Call it in close(). If a listener is the caller, close() must not wait for it, or each would wait for the other. */
  excuseCaller(): void {
    const store = Listeners.#current.getStore();
    if (store?.owner !== this) return;

    store.call.isExcused = true;
    this.#end(store.call);
  }

  /** Resolves when no listener runs. */
  async idle(): Promise<void> {
    if (this.#running.size === 0) return;
    this.#idle ??= Promise.withResolvers();
    await this.#idle.promise;
  }

  #tracked(listener: Listener): Listener {
    return inFreshScopes((...news) => {
      const call = { isExcused: false };
      const result = Listeners.#current.run({ owner: this, call }, listener, ...news);
      if (!isPromiseLike(result) || call.isExcused) return;

      this.#running.add(call);
      // A rejection stays unhandled, so that it is not hidden.
      void Promise.resolve(result).finally(() => this.#end(call));
    });
  }

  #end(call: Call): void {
    this.#running.delete(call);
    if (this.#running.size > 0) return;

    this.#idle?.resolve();
    this.#idle = null;
  }
}
