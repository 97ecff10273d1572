import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

/** Starts a producer. Asked for the outcome of a transaction, it answers with the message's property `outcome`. */
export interface Produce {
  readonly do: 'produce';
  /** Chosen by the sender of the command; further commands and the results name it. */
  readonly client: string;
  /** HOST:PORT, several separated by semicolons. */
  readonly endpoints: string;
  readonly topics: readonly string[];
}

export interface Outgoing {
  readonly topic: string;
  readonly body: string;
  readonly tag?: string;
  readonly keys?: readonly string[];
  readonly properties?: Readonly<Record<string, string>>;
  readonly group?: string;
  readonly delayMs?: number;
  /** `none`: the client neither commits nor rolls back. */
  readonly transaction?: 'commit' | 'rollback' | 'none';
}

/** Answered with `sent`, in the order of the messages. */
export interface Send {
  readonly do: 'send';
  readonly client: string;
  /** Sends in progress at the same time. */
  readonly concurrency: number;
  readonly messages: readonly Outgoing[];
}

export interface Sent {
  readonly messageId: string;
  /** Of delayed messages. */
  readonly recallHandle?: string;
  readonly error?: string;
}

export interface Recall {
  readonly do: 'recall';
  readonly client: string;
  readonly topic: string;
  readonly handle: string;
}

/** Starts a consumer that prints each message. */
export interface Consume {
  readonly do: 'consume';
  readonly client: string;
  /** A simple consumer asks for a failed message again at once. */
  readonly kind: 'push' | 'simple';
  readonly endpoints: string;
  readonly group: string;
  readonly topic: string;
  readonly filter: string;
  /** The filter is SQL92, not tags. */
  readonly sql: boolean;
  /** The consumer fails for this many deliveries of each message. */
  readonly failures: number;
}

export interface Received {
  readonly messageId: string;
  readonly body: string;
  readonly tag?: string;
  readonly keys: readonly string[];
  readonly properties: Readonly<Record<string, string>>;
  readonly group?: string;
  /** 1 for the first delivery. */
  readonly attempt: number;
}

export interface Stop {
  readonly do: 'stop';
  readonly client: string;
}

export type Command = Produce | Send | Recall | Consume | Stop;

interface Answer<S> {
  readonly error?: string;
  readonly sent?: readonly S[];
}

type DriverOutput<S, R> =
  | ({ readonly id: number } & Answer<S>)
  | { readonly client: string; readonly message: R }
  | { readonly client: string; readonly checked: string };

const END_MS = 10_000;
const LOG_CHARACTERS = 4_000;

/**
 * A program with one of RocketMQ's clients. It reads commands as JSON, one a line, each with an `id`, and answers with
 * a line that has this `id`. Between the answers it prints what its consumers receive and what its producers are asked.
 */
export class Driver<C extends { readonly do: string; readonly client: string } = Command, S = Sent, R = Received> {
  readonly #process: ChildProcess;
  readonly #home: string;
  readonly #answers = new Map<number, (line: Answer<S>) => void>();
  readonly #received = new Map<string, R[]>();
  /** Ids of messages whose transactions were asked about. */
  readonly checked: string[] = [];
  readonly #ended: Promise<void>;
  #commands = 0;
  #log = '';

  constructor(command: readonly string[]) {
    const [program, ...args] = command as [string, ...string[]];
    // The clients write log files into the home directory.
    this.#home = mkdtempSync(join(tmpdir(), 'ledgermq-client-'));
    const env = { ...process.env, HOME: this.#home, 'user.home': this.#home };
    this.#process = spawn(program, args, { env, stdio: ['pipe', 'pipe', 'pipe'] });
    this.#process.stderr?.on('data', (text: Buffer) => {
      this.#log = (this.#log + text.toString()).slice(-LOG_CHARACTERS);
    });
    createInterface({ input: this.#process.stdout as NodeJS.ReadableStream }).on('line', (line) => this.#read(line));
    this.#ended = once(this.#process, 'close').then(([code]) => {
      for (const answer of this.#answers.values())
        answer({ error: `the program ended with exit code ${code}:\n${this.#log}` });
    });
  }

  /** The last lines that the client wrote to standard error. */
  get log(): string {
    return this.#log;
  }

  /** @throws Error with what the client said */
  async ask(command: C): Promise<readonly S[]> {
    const id = ++this.#commands;
    const answer = new Promise<Answer<S>>((resolve) => this.#answers.set(id, resolve));
    this.#process.stdin?.write(`${JSON.stringify({ id, ...command })}\n`);
    const { error, sent = [] } = await answer;
    this.#answers.delete(id);
    if (error !== undefined) throw new Error(`${command.do} ${command.client}: ${error}`);
    return sent;
  }

  /** What a consumer received so far, and will receive. */
  received(client: string): readonly R[] {
    return this.#receivedBy(client);
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#process.kill(signal);
  }

  async end(): Promise<void> {
    this.#process.stdin?.end();
    const timer = setTimeout(() => this.#process.kill('SIGKILL'), END_MS);
    await this.#ended;
    clearTimeout(timer);
    rmSync(this.#home, { recursive: true, force: true, maxRetries: 5 });
  }

  #read(text: string): void {
    const line = JSON.parse(text) as DriverOutput<S, R>;
    if ('id' in line) this.#answers.get(line.id)?.(line);
    else if ('checked' in line) this.checked.push(line.checked);
    else this.#receivedBy(line.client).push(line.message);
  }

  #receivedBy(client: string): R[] {
    const received = this.#received.get(client) ?? [];
    this.#received.set(client, received);
    return received;
  }
}
