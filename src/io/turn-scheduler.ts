import type { Task } from '../base/task.ts';
import type { Clock } from './clock.ts';
import { PRIORITIES, type Priority, type Scheduler, type TaskOptions } from './scheduler.ts';

/** The budget of one turn. */
export const TURN_MS = 8;
/** What waiting work gets in a turn whose budget others have used up. Acknowledgements wait for `apply`. */
const SLICE_MS: Readonly<Record<Priority, number>> = { apply: 3, request: 1, background: 1 };

/** Measures work: by the clock in Node, by counting in the simulator and in tests. */
export interface Stopwatch {
  nowMs(): number;
  /** The time after further work. With `rows` it may be an earlier reading. */
  afterRows(rows: number | undefined): number;
}

interface Waiting {
  readonly task: Task<unknown>;
  readonly signal: AbortSignal | undefined;
  next: Waiting | null;
}

/** The tasks of one key. The first one has begun, or is the next to begin. */
interface TaskQueue {
  first: Waiting;
  last: Waiting;
}

/** A Map keeps the order of insertion, so a queue that is deleted and set again goes to the back. */
type TaskQueues = Map<object | number, TaskQueue>;

/**
 * A turn begins when someone first asks for budget, and ends with two deferred calls: one runs the waiting tasks, the other closes the
 * turn. Between the two run the promises that the tasks have settled, so these count against the same budget.
 */
export class TurnScheduler implements Scheduler {
  readonly #clock: Pick<Clock, 'defer'>;
  readonly #stopwatch: Stopwatch;
  readonly #queues: Readonly<Record<Priority, TaskQueues>> = { apply: new Map(), request: new Map(), background: new Map() };
  readonly #paused: Readonly<Record<Priority, Set<() => void>>> = { apply: new Set(), request: new Set(), background: new Set() };
  #atEnd: (() => void)[] = [];
  #isOpen = false;
  /** null until someone asks for budget in this turn. */
  #endsAtMs: number | null = null;

  constructor(clock: Pick<Clock, 'defer'>, stopwatch: Stopwatch) {
    this.#clock = clock;
    this.#stopwatch = stopwatch;
  }

  shouldYield(rows?: number): boolean {
    const endsAtMs = this.#endsAtMs ?? this.#beginBudget();
    return this.#stopwatch.afterRows(rows) >= endsAtMs;
  }

  spawn(task: Task, { priority, key = task, signal }: TaskOptions): void {
    const queues = this.#queues[priority];
    const waiting: Waiting = { task, signal, next: null };
    const queue = queues.get(key);
    if (queue === undefined) {
      const own = { first: waiting, last: waiting };
      queues.set(key, own);
      if (!this.shouldYield()) this.#step(queues, key, own);
    } else {
      queue.last.next = waiting;
      queue.last = waiting;
    }
  }

  run<T>(task: Task<T>, { signal, ...options }: TaskOptions): Promise<T> {
    return new Promise((resolve, reject) => this.spawn(settling(task, signal, resolve, reject), options));
  }

  pause(priority: Priority): Promise<void> {
    this.#open();
    return new Promise((resolve) => this.#paused[priority].add(resolve));
  }

  endOfTurn(callback: () => void): void {
    this.#open();
    this.#atEnd.push(callback);
  }

  /** Whether the waiting tasks are left for a later turn. Asked once in each turn. */
  protected holdsTasksBack(): boolean {
    return false;
  }

  #open(): void {
    if (this.#isOpen) return;
    this.#isOpen = true;
    this.#clock.defer(this.#work);
    this.#clock.defer(this.#close);
  }

  #beginBudget(): number {
    this.#open();
    this.#endsAtMs = this.#stopwatch.nowMs() + TURN_MS;
    return this.#endsAtMs;
  }

  readonly #work = (): void => {
    this.#callAtEnd();
    if (!this.#hasWaitingWork() || this.holdsTasksBack()) return;
    for (const priority of PRIORITIES) this.#runTasks(priority);
    for (const priority of PRIORITIES) this.#resumeOne(priority);
  };

  readonly #close = (): void => {
    this.#callAtEnd();
    this.#isOpen = false;
    this.#endsAtMs = null;
    if (this.#atEnd.length > 0 || this.#hasWaitingWork()) this.#open();
  };

  #callAtEnd(): void {
    if (this.#atEnd.length === 0) return;
    const callbacks = this.#atEnd;
    this.#atEnd = [];
    for (const callback of callbacks) callback();
  }

  #hasWaitingWork(): boolean {
    for (const priority of PRIORITIES) if (this.#queues[priority].size > 0 || this.#paused[priority].size > 0) return true;
    return false;
  }

  #grantSlice(priority: Priority): void {
    this.#endsAtMs = Math.max(this.#endsAtMs ?? this.#beginBudget(), this.#stopwatch.nowMs() + SLICE_MS[priority]);
  }

  #runTasks(priority: Priority): void {
    const queues = this.#queues[priority];
    if (queues.size === 0) return;
    this.#grantSlice(priority);
    // The loop also visits the queues that it has put back.
    for (const [key, queue] of queues) {
      this.#step(queues, key, queue);
      if (this.shouldYield()) return;
    }
  }

  /** Only one, because a promise continues later, and its cost is not known here. */
  #resumeOne(priority: Priority): void {
    const paused = this.#paused[priority];
    for (const resume of paused) {
      paused.delete(resume);
      this.#grantSlice(priority);
      resume();
      return;
    }
  }

  /** The queue stays in the map during the step, so that a task that is spawned for its key queues behind it. */
  #step(queues: TaskQueues, key: object | number, queue: TaskQueue): void {
    const current = queue.first;
    let isDone = true;
    try {
      if (current.signal?.aborted === true) current.task.return(undefined);
      else isDone = current.task.next().done === true;
    } finally {
      const first = isDone ? current.next : current;
      queues.delete(key);
      if (first !== null) {
        queue.first = first;
        queues.set(key, queue);
      }
    }
  }
}

/** Checks the signal itself: a generator that is returned before its first step would not run its finally blocks. */
function* settling<T>(task: Task<T>, signal: AbortSignal | undefined, resolve: (value: T) => void, reject: (error: unknown) => void): Task {
  try {
    while (signal?.aborted !== true) {
      const step = task.next();
      if (step.done === true) return resolve(step.value);
      yield;
    }
    task.return(undefined as T);
    reject(signal.reason);
  } catch (error) {
    reject(error);
  }
}
