/**
 * close() waits until each loop has finished its step. If that step awaits close() itself, each would wait for the
 * other. So the asynchronous context of a loop's body names its step.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Loops, MessageLoop } from './loops.ts';

/** The work on one message. */
export interface LoopStep {
  /** Those of its consumer. */
  readonly loops: Loops;
  readonly loop: MessageLoop;
  /** A timer that the step has set keeps its context, and may fire during a later one. */
  isOver: boolean;
}

/** One step for each loop, since loops can be nested. */
const current = new AsyncLocalStorage<readonly LoopStep[]>();

/** Marks the code that runs now, and all that follows from it. */
export function enter(step: LoopStep): void {
  const outer = current.getStore()?.filter(({ loop, isOver }) => loop !== step.loop && !isOver) ?? [];
  current.enterWith([...outer, step]);
}

/**
 * Lets close() go on without the messages of the loops that have called it. They come again unless the loop continues
 * in time.
 */
export function excuseCallers(loops: Loops): void {
  for (const step of current.getStore() ?? []) {
    if (step.loops === loops && !step.isOver) for (const { queue, messages } of step.loop.held) queue.rest(messages);
  }
}
