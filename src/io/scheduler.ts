import type { Budget, Task } from '../base/task.ts';

/**
 * In the order in which waiting tasks get the budget of a turn. Each priority gets a short slice of every turn, so none
 * starves. `apply` includes the answers that applied entries cause: as one key among thousands of connections, they
 * would fall behind the requests. `monitoring` is background work that only reports, and so may rest between its slices.
 */
export const PRIORITIES = ['apply', 'request', 'background', 'monitoring'] as const;
export type Priority = (typeof PRIORITIES)[number];

export interface TaskOptions {
  readonly priority: Priority;
  /**
   * Tasks with one priority and key run one after the other. Keys are served in rotation. A task without a key waits
   * for no other.
   */
  readonly key?: object | number;
  /** An aborted task is not resumed; its finally blocks run. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Keeps the turns of the event loop short, because the same loop sends Raft's heartbeats. All long work of a turn
 * shares one budget. Short work needs no task: it runs directly if shouldYield() is false. A task that resumes must
 * expect any state to have changed. The scheduler does not limit the waiting tasks; their owners do.
 */
export interface Scheduler extends Budget {
  /** Begins during the call if there is budget and no task of this key waits. An error of the task is uncaught. */
  spawn(task: Task, options: TaskOptions): void;
  /** Like spawn(), with the task's result or error. Rejects with the signal's reason if the task is aborted. */
  run<T>(task: Task<T>, options: TaskOptions): Promise<T>;
  /**
   * For async loops: `if (scheduler.shouldYield()) await scheduler.pause(priority)`. Resolves in a turn that has
   * budget.
   */
  pause(priority: Priority): Promise<void>;
  /**
   * Like pause(), before a large step whose cost comes later, such as the proposal of a large entry. No other paused
   * loop of this priority resumes behind it in that turn.
   */
  ownTurn(priority: Priority): Promise<void>;
  /**
   * Calls back after the sockets that were ready in this turn, before the waiting tasks and whatever the budget. Calls
   * keep their order.
   */
  endOfTurn(callback: () => void): void;
}
