/**
 * close() waits until the message of each loop has its outcome. If the loop awaits close() before that, each would wait
 * for the other. So the asynchronous context of a loop's body names its step.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { LoopStep, Loops } from './loops.ts';

/**
 * One step for each loop, since loops can be nested. A timer that a step has set keeps its context, and may fire when
 * that step is over.
 */
const current = new AsyncLocalStorage<readonly LoopStep[]>();

/** Marks the code that runs now, and all that follows from it. */
export function enter(step: LoopStep): void {
  const outer = current.getStore()?.filter(({ isOver }) => !isOver) ?? [];
  current.enterWith([...outer, step]);
}

/** Lets close() go on without the messages of the loops that have called it. They come again. */
export function excuseCallers(loops: Loops): void {
  for (const step of current.getStore() ?? []) {
    if (step.loops === loops) step.attempt?.queue.rest(step.attempt.messages);
  }
}
