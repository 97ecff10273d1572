/**
 * Applications keep the tenant, the trace and the database transaction in an AsyncLocalStorage. The client calls their
 * functions from its sockets and timers, which have the context of whatever began them: the request that made the
 * client, one that called resume(), or an earlier handler. So each such function is bound when the client receives it.
 */
import { AsyncResource } from 'node:async_hooks';

const RESOURCE_TYPE = 'ledgermq';

/** Binds a function to the present context. Each call gets its own scope, so enterWith() cannot reach a later one. */
export function inFreshScopes<A extends unknown[], R>(callback: (...given: A) => R): (...given: A) => R {
  const origin = new AsyncResource(RESOURCE_TYPE);
  // With --no-async-context-frame, enterWith() changes the running resource, so no call may run in the origin itself.
  const inOwnScope = (given: A): R => new AsyncResource(RESOURCE_TYPE).runInAsyncScope(callback, undefined, ...given);
  return (...given) => origin.runInAsyncScope(inOwnScope, undefined, given);
}

/** Binds the callback of one call, which runs once, to the context of its caller, as a promise would. */
export function inCallersScope<A extends unknown[], R>(callback: (...given: A) => R): (...given: A) => R {
  const caller = new AsyncResource(RESOURCE_TYPE);
  return (...given) => caller.runInAsyncScope(callback, undefined, ...given);
}

/** Its listeners run in the context in which it was made, and not in that of the caller of abort(). */
export class ScopedAbortController extends AbortController {
  override readonly abort = inFreshScopes((reason?: unknown): void => super.abort(reason));
}
