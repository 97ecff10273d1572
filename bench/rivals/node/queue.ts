/** A job queue behind the Node client of one broker. Each has connections of its own, which end with the process. */
export interface Queue<Data> {
  /** Resolves when the broker has confirmed the job. @param key for deduplication */
  add(data: Data, key?: string): Promise<unknown>;
  /** Missing where the client has no call for several jobs. */
  addBulk?(jobs: readonly { data: Data; priority?: number }[]): Promise<unknown>;
  /** @returns the function that stops the worker, and waits until the broker has its acknowledgements */
  work(handler: (data: Data) => void, concurrency: number): Promise<() => Promise<unknown>>;
}

export type OpenQueue = <Data>(address: string, name: string) => Promise<Queue<Data>>;

/** A queue whose jobs have results. */
export interface Calls<Data, Result> {
  /** Adds a job, and waits for its result. */
  call(data: Data): Promise<Result>;
  serve(handler: (data: Data) => Result, concurrency: number): Promise<unknown>;
  /** Fills the broker's index as so many results do. Missing where results are kept in memory. */
  age?(results: number): Promise<void>;
}

export type OpenCalls = <Data, Result>(address: string, name: string) => Promise<Calls<Data, Result>>;

/** Handlers that run at the same time: LedgerMQ's default. */
export const HANDLERS = 20;

/**
 * The rivals' clients are no dependencies of the project. Their scripts install them, and name the place in NODE_PATH.
 */
export async function clientOf(broker: string): Promise<OpenQueue> {
  return ((await import(`./${broker}.ts`)) as { openQueue: OpenQueue }).openQueue;
}

/** Works off waiting jobs. @returns the seconds from the worker's start until all are acknowledged */
export async function drain<Data>(
  queue: Queue<Data>,
  jobs: number,
  concurrency: number,
  onJob?: () => void,
): Promise<number> {
  const { promise: allHandled, resolve } = Promise.withResolvers<void>();
  const startMs = performance.now();
  let left = jobs;
  const stop = await queue.work(() => {
    onJob?.();
    if (--left === 0) resolve();
  }, concurrency);
  await allHandled;
  await stop();
  return (performance.now() - startMs) / 1000;
}
