import type { EventEmitter } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { Clock, Timer } from '../../io/clock.ts';
import type { FromThread, HttpAnswer, ToThread, WithBody } from './messages.ts';
import { inbox, Outbox } from './outbox.ts';

/** Logins are lost with the thread. */
const IDLE_MS = 3_600_000;
/** Beyond this, the thread ends with an error, and not the broker. */
const MEMORY = { maxOldGenerationSizeMb: 512 } as const;

export interface RequestThreadOptions<Head, Notice> {
  readonly name: string;
  /** Path of the file that serves the requests with a ThreadSide. */
  readonly program: string;
  /** Read at each start of the thread. */
  readonly data: () => unknown;
  readonly clock: Clock;
  readonly onNotice?: (notice: Notice) => void;
  /** The thread has ended without being asked. The next request starts another one. */
  readonly onEnded: (error: string) => void;
  /** The answer to a request whose thread has ended. */
  readonly unanswered: (request: Head) => HttpAnswer;
}

interface Exchange<Head> {
  readonly request: Head & WithBody;
  readonly respond: (response: HttpAnswer) => void;
  /** Waits for the next part of the response. */
  part: PromiseWithResolvers<Uint8Array | null> | null;
}

/**
 * Answers HTTP requests in a thread, so that they never delay the broker. The first request starts it, and it ends
 * after an idle hour.
 */
export class RequestThread<Head, Notice = never> {
  readonly #options: RequestThreadOptions<Head, Notice>;
  readonly #exchanges = new Map<number, Exchange<Head>>();
  #worker: Worker | null = null;
  #outbox: Outbox<ToThread<Head>> | null = null;
  #idle: Timer | null = null;
  #usedMs = 0;
  #nextId = 1;
  #isDraining = false;

  constructor(options: RequestThreadOptions<Head, Notice>) {
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#worker !== null;
  }

  /** @param response emits `close` if the client leaves */
  answer(request: Head & WithBody, response?: EventEmitter): Promise<HttpAnswer> {
    try {
      this.#worker ??= this.#start();
    } catch (error) {
      // The process has no threads or descriptors left.
      this.#options.onEnded(String(error));
      return Promise.resolve(this.#options.unanswered(request));
    }
    this.#noteUse();
    const id = this.#nextId++;
    const { body: _, ...head } = request;
    response?.once('close', () => this.#hurry(id));
    return new Promise((respond) => {
      this.#exchanges.set(id, { request, respond, part: null });
      this.#outbox?.post({ kind: 'request', id, head: head as Head });
    });
  }

  /** Asks for the answers to the requests that wait. Later requests do not wait. */
  drain(): void {
    this.#isDraining = true;
    this.#outbox?.post({ kind: 'drain' });
  }

  #hurry(id: number): void {
    if (this.#exchanges.has(id)) this.#outbox?.post({ kind: 'hurry', id });
  }

  async close(): Promise<void> {
    if (this.#idle !== null) this.#options.clock.clearTimer(this.#idle);
    this.#idle = null;
    const worker = this.#worker;
    this.#worker = null;
    await worker?.terminate();
  }

  #start(): Worker {
    // Variables such as LEDGERMQ_USER are for commands on this machine. With them, unauthenticated clients would act as
    // that user.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('LEDGERMQ_')));
    const { name, program, data, onEnded } = this.#options;
    // A test broker runs in a program whose options for Node, such as --import and --input-type, are not meant for this
    // thread.
    const worker = new Worker(program, { workerData: data(), name, env, execArgv: [], resourceLimits: MEMORY });
    this.#outbox = new Outbox(worker);
    if (this.#isDraining) this.drain();
    worker.on(
      'message',
      inbox((message: FromThread<Notice>) => this.#received(message)),
    );
    worker.on('error', (error: Error) => onEnded(error.stack ?? error.message));
    worker.on('exit', () => {
      if (this.#worker === worker) this.#worker = null;
      if (this.#worker === null) this.#failAll();
    });
    return worker;
  }

  #noteUse(): void {
    this.#usedMs = this.#options.clock.monotonicMs();
    if (this.#idle === null) this.#closeWhenIdle();
  }

  #closeWhenIdle(): void {
    const { clock } = this.#options;
    const leftMs = this.#usedMs + IDLE_MS - clock.monotonicMs();
    if (leftMs > 0) this.#idle = clock.setTimer(leftMs, () => this.#closeWhenIdle());
    else void this.close();
  }

  #received(message: FromThread<Notice>): void {
    if (message.kind === 'notice') {
      this.#options.onNotice?.(message.notice);
      return;
    }
    const { id } = message;
    const exchange = this.#exchanges.get(id);
    if (exchange === undefined) return;
    switch (message.kind) {
      case 'wantsBody':
        exchange.request.body(message.maxBytes).then(
          (bytes) => this.#outbox?.post({ kind: 'body', id, bytes }, bytes),
          () => this.#outbox?.post({ kind: 'body', id, bytes: null }),
        );
        return;
      case 'response': {
        const { status, headers, bytes } = message;
        if (bytes !== null) this.#exchanges.delete(id);
        exchange.respond({ status, headers, body: bytes ?? this.#parts(id, exchange) });
        return;
      }
      case 'part':
        this.#noteUse();
        exchange.part?.resolve(message.bytes);
        return;
      case 'broken':
        exchange.part?.reject(new Error('the response ended too early'));
    }
  }

  async *#parts(id: number, exchange: Exchange<Head>): AsyncGenerator<Uint8Array> {
    try {
      for (;;) {
        exchange.part = Promise.withResolvers();
        this.#outbox?.post({ kind: 'next', id });
        const bytes = await exchange.part.promise;
        if (bytes === null) return;
        yield bytes;
      }
    } finally {
      this.#exchanges.delete(id);
      this.#outbox?.post({ kind: 'stop', id });
    }
  }

  #failAll(): void {
    for (const { request, respond, part } of this.#exchanges.values()) {
      respond(this.#options.unanswered(request));
      part?.reject(new Error('the thread ended'));
    }
    this.#exchanges.clear();
  }
}
