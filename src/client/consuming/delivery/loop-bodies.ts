/**
 * close() waits until each loop has finished its message. If the body of a loop awaits close() itself, each would wait for the other.
 * So the asynchronous context of the body names its loop.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Loops, MessageLoop } from './loops.ts';

export interface LoopBody {
  /** Those of its consumer. */
  readonly loops: Loops;
  readonly loop: MessageLoop;
}

/** Loops can be nested. */
const current = new AsyncLocalStorage<readonly LoopBody[]>();

export const isInside = (body: LoopBody): boolean => current.getStore()?.includes(body) === true;

/** Marks the code that runs now, and all that follows from it. */
export function enter(body: LoopBody): void {
  const outer = current.getStore()?.filter((other) => other !== body && other.loop.held.length > 0) ?? [];
  current.enterWith([...outer, body]);
}

/** Lets close() go on without the messages of the loops that have called it. They come again unless the loop continues in time. */
export function excuseCallers(loops: Loops): void {
  for (const body of current.getStore() ?? []) {
    if (body.loops === loops) for (const { queue, messages } of body.loop.held) queue.rest(messages);
  }
}
