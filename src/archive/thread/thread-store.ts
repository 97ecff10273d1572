import { Worker } from 'node:worker_threads';
import type { Clock } from '../../io/clock.ts';
import { programFile } from '../../io/node/programs.ts';
import { bucketOf, type ObjectStore, type StoreAddress, StoreError, UnreadableObject } from '../../io/object-store.ts';
import type { ArchiveKeys } from '../keys.ts';

export interface ThreadData {
  readonly address: StoreAddress;
  readonly keys: ArchiveKeys;
}

export type Call =
  | { readonly method: 'put' | 'create'; readonly name: string; readonly bytes: Uint8Array }
  | { readonly method: 'get' | 'list' | 'delete'; readonly name: string; readonly after?: string | undefined };

export type Answer =
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly error: string; readonly isUnreadable?: boolean };

/** For a file system that hangs. A request to S3 watches its own progress, and may take longer on a slow link. */
const TIMEOUT_MS = 6 * 60_000;
const TIMEOUT_MS_PER_BYTE = 0.01;

/** The memory to hand to the other thread without a copy. Small buffers share theirs with others. */
export const movable = (value: unknown): ArrayBuffer[] =>
  value instanceof Uint8Array && value.length >= 1024 * 1024 ? [value.buffer as ArrayBuffer] : [];

/**
 * An encrypted store in a thread of its own, so that compression, encryption, TLS and blocking files never delay the
 * broker. The first call starts the thread, so a replica that has not used the store has none.
 */
export class ThreadStore implements ObjectStore {
  readonly url: string;
  readonly #data: ThreadData;
  readonly #clock: Clock;
  readonly #waiting = new Map<number, (answer: Answer) => void>();
  #worker: Worker | null = null;
  #nextId = 1;
  #isClosed = false;

  constructor(data: ThreadData, clock: Clock) {
    this.url = data.address.url.replace(/\/+$/, '');
    this.#data = data;
    this.#clock = clock;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#call({ method: 'put', name, bytes });
  }

  create(name: string, bytes: Uint8Array): Promise<boolean> {
    return this.#call({ method: 'create', name, bytes });
  }

  get(name: string): Promise<Uint8Array | null> {
    return this.#call({ method: 'get', name });
  }

  list(folder: string, after?: string): Promise<string[]> {
    return this.#call({ method: 'list', name: folder, after });
  }

  delete(name: string): Promise<void> {
    return this.#call({ method: 'delete', name });
  }

  close(): void {
    this.#isClosed = true;
    void this.#worker?.terminate();
    this.#failAll('the replica stops');
  }

  #call<T>(call: Call): Promise<T> {
    if (this.#isClosed) return Promise.reject(new StoreError('the replica stops'));
    const id = this.#nextId++;
    const bytes = 'bytes' in call ? call.bytes : null;
    const timeoutMs = TIMEOUT_MS + (bytes?.length ?? 0) * TIMEOUT_MS_PER_BYTE;
    return new Promise((resolve, reject) => {
      this.#worker ??= this.#start();
      this.#worker.postMessage({ id, ...call }, movable(bytes));
      const giveUp = (): void => settle({ id, error: `${this.url}/${call.name}: the store does not answer` });
      const timer = bucketOf(this.url) === null ? this.#clock.setTimer(timeoutMs, giveUp) : null;
      const settle = (answer: Answer): void => {
        this.#waiting.delete(id);
        if (timer !== null) this.#clock.clearTimer(timer);
        if ('error' in answer) reject(new (answer.isUnreadable ? UnreadableObject : StoreError)(answer.error));
        else resolve(answer.result as T);
      };
      this.#waiting.set(id, settle);
    });
  }

  #start(): Worker {
    const program = programFile('archive');
    const worker = new Worker(program, { workerData: this.#data, name: 'archive' });
    worker.on('message', (answer: Answer) => this.#waiting.get(answer.id)?.(answer));
    worker.on('error', (error: Error) => this.#failAll(`the archive's thread failed: ${error.message}`));
    worker.on('exit', () => {
      this.#worker = null;
      this.#failAll("the archive's thread ended");
    });
    return worker;
  }

  #failAll(error: string): void {
    for (const [id, settle] of this.#waiting) settle({ id, error });
  }
}
