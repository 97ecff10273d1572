import * as fs from 'node:fs';
import { performance } from 'node:perf_hooks';
import { isatty } from 'node:tty';
import type { Timer } from '../clock.ts';
import type { LineOutput } from '../output.ts';
import { realTimers } from './real-time.ts';

/** Limit for waiting lines. Beyond it new ones are dropped, so that the first lines about a problem are kept. */
const MAX_QUEUED_BYTES = 1024 * 1024;
const MAX_WRITE_BYTES = 64 * 1024;
/** Delay before a retry when the reader of a pipe or a terminal has stopped reading (EAGAIN). */
const BUSY_RETRY_MS = 50;
/** Delay before a retry after other errors: the disk is full, the reader has ended, the terminal is closed. */
const FAILED_RETRY_MS = 1_000;

export interface LineOutputOptions {
  readonly maxQueuedBytes?: number;
  readonly failedRetryMs?: number;
}

/**
 * Writes lines to a descriptor that may be full, broken or stuck: a full log volume, a closed terminal, a pipe whose
 * reader has stopped. One write runs at a time, in a thread of libuv's pool. The descriptor is non-blocking, so neither
 * the event loop nor that thread waits for a reader. Only a disk that hangs can block the thread.
 */
export class NodeLineOutput implements LineOutput {
  readonly #fd: number;
  readonly #maxQueuedBytes: number;
  readonly #failedRetryMs: number;
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  #isWriting = false;
  #retryTimer: Timer | null = null;
  /** Monotonic start time of the current write. */
  #writeStartedMs = 0;
  #unreportedLines = 0;
  lostLines = 0;
  onRecovered: ((lostLines: number) => void) | null = null;

  constructor(fd: number, options: LineOutputOptions = {}) {
    this.#fd = fd;
    this.#maxQueuedBytes = options.maxQueuedBytes ?? MAX_QUEUED_BYTES;
    this.#failedRetryMs = options.failedRetryMs ?? FAILED_RETRY_MS;
  }

  /** Duration of the current write so far, in ms; 0 when there is none. */
  get stuckMs(): number {
    return this.#isWriting ? performance.now() - this.#writeStartedMs : 0;
  }

  write(line: string): void {
    const bytes = Buffer.from(line);
    if (this.#queuedBytes + bytes.length > this.#maxQueuedBytes) {
      this.lostLines++;
      this.#unreportedLines++;
      return;
    }
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
    if (!this.#isWriting && this.#retryTimer === null) this.#writeNext();
  }

  flushSync(): void {
    // The queue does not include the bytes of a write in progress.
    try {
      while (this.#queuedBytes > 0) {
        const chunk = this.#take();
        const written = fs.writeSync(this.#fd, chunk);
        this.#putBack(chunk, written);
      }
    } catch {
      // The process must not wait for free space or for a reader.
    }
  }

  #writeNext(): void {
    if (this.#queuedBytes === 0) return;
    const chunk = this.#take();
    this.#isWriting = true;
    this.#writeStartedMs = performance.now();
    fs.write(this.#fd, chunk, 0, chunk.length, null, (error, written) => {
      this.#isWriting = false;
      this.#putBack(chunk, error === null ? written : 0);
      if (error !== null) {
        this.#writeLater(error.code === 'EAGAIN' ? BUSY_RETRY_MS : this.#failedRetryMs);
        return;
      }
      this.#reportLost();
      this.#writeNext();
    });
  }

  /** Reports dropped lines once half the queue is free. Earlier, the report itself might be dropped. */
  #reportLost(): void {
    if (this.#unreportedLines === 0 || this.#queuedBytes > this.#maxQueuedBytes / 2) return;
    const lines = this.#unreportedLines;
    this.#unreportedLines = 0;
    this.onRecovered?.(lines);
  }

  #writeLater(delayMs: number): void {
    this.#retryTimer = realTimers.setWeakTimer(delayMs, () => {
      this.#retryTimer = null;
      this.#writeNext();
    });
  }

  /** @returns the first lines of the queue, as one chunk */
  #take(): Buffer {
    let count = 0;
    let sizeBytes = 0;
    while (
      count < this.#queue.length &&
      (count === 0 || sizeBytes + (this.#queue[count] as Buffer).length <= MAX_WRITE_BYTES)
    ) {
      sizeBytes += (this.#queue[count] as Buffer).length;
      count++;
    }
    this.#queuedBytes -= sizeBytes;
    return Buffer.concat(this.#queue.splice(0, count), sizeBytes);
  }

  /** Returns the unwritten rest of a chunk to the head of the queue, because a short write can end inside a line. */
  #putBack(chunk: Buffer, written: number): void {
    if (written === chunk.length) return;
    this.#queue.unshift(chunk.subarray(written));
    this.#queuedBytes += chunk.length - written;
  }
}

const outputs = new Map<number, NodeLineOutput>();

/**
 * Standard output (1) or standard error (2) of this process. Lines that are still queued are written when the process
 * exits.
 */
export function standardOutput(fd: 1 | 2): NodeLineOutput {
  let output = outputs.get(fd);
  if (output === undefined) {
    output = new NodeLineOutput(withoutBlocking(fd));
    outputs.set(fd, output);
    process.on('exit', () => output?.flushSync());
  }
  return output;
}

const HANGING_WRITE_MS = 1_000;

/**
 * Ends this process, even while a write of its output hangs (a network file system whose server is down).
 * process.exit() would then wait forever for the writing thread, so the process kills itself and has no exit code.
 */
export function endProcess(code: number): never {
  for (const output of outputs.values()) if (output.stuckMs > HANGING_WRITE_MS) process.kill(process.pid, 'SIGKILL');
  process.exit(code);
}

/**
 * @returns a descriptor for the same file whose writes fail with EAGAIN instead of blocking, if the system supports
 * that
 */
function withoutBlocking(fd: 1 | 2): number {
  if (!isatty(fd)) {
    // Node makes pipes and sockets non-blocking when it opens the stream.
    void (fd === 1 ? process.stdout : process.stderr);
    return fd;
  }
  try {
    // Node's terminal streams block, so Ctrl-S would stop the process. A new descriptor for the terminal has its own
    // blocking mode.
    return fs.openSync(`/proc/self/fd/${fd}`, fs.constants.O_WRONLY | fs.constants.O_NONBLOCK | fs.constants.O_NOCTTY);
  } catch {
    return fd;
  }
}
