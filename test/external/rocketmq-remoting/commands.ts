import { join } from 'node:path';
import { Driver } from '../rocketmq-clients/driver.ts';
import { installed } from '../rocketmq-clients/install.ts';

/** How a client reaches the cluster. */
export interface Access {
  /** HOST:PORT, several separated by semicolons. */
  readonly nameServer: string;
  readonly login?: { readonly user: string; readonly password: string };
  readonly tls?: boolean;
}

export interface Outgoing {
  readonly topic: string;
  readonly body: string;
  readonly tag?: string;
  readonly keys?: readonly string[];
  /**
   * In a transaction, `local` is the outcome that the producer reports, and `checked` its answer to a check. Missing:
   * unknown.
   */
  readonly properties?: Readonly<Record<string, string>>;
  readonly delayLevel?: number;
  /** Messages with the same number go to the same queue. */
  readonly selector?: number;
}

export type How = 'sync' | 'async' | 'oneway' | 'batch' | 'selector' | 'transaction';

export interface Subscription {
  readonly kind: 'push' | 'orderly' | 'broadcasting' | 'lite';
  readonly group: string;
  readonly topic: string;
  /** Tags, or SQL92 with `sql`. */
  readonly filter: string;
  readonly sql?: boolean;
  /** The handler fails for this many deliveries of each message. */
  readonly failures?: number;
  readonly maxRetries: number;
  /** The handler takes this long. */
  readonly handleMs?: number;
}

/** `client` is chosen by the sender of `produce` and `consume`. It is also the name of a producer's group. */
export type Command = { readonly client: string } & (
  | ({ readonly do: 'produce' } & Access)
  | { readonly do: 'send'; readonly how: How; readonly messages: readonly Outgoing[] }
  | ({ readonly do: 'consume' } & Access & Subscription)
  | { readonly do: 'stop' }
  | ({ readonly do: 'mqadmin'; readonly args: readonly string[] } & Access)
);

/** The result for one message, one batch or one run of mqadmin. */
export interface Result {
  readonly messageId?: string;
  readonly offsetMessageId?: string;
  /** BROKER_GROUP/QUEUE_ID */
  readonly queue?: string;
  readonly output?: string;
  readonly error?: string;
}

export interface Received {
  readonly messageId: string;
  readonly topic: string;
  readonly queue: string;
  readonly body: string;
  readonly tag?: string;
  /** Separated by spaces. */
  readonly keys?: string;
  readonly properties: Readonly<Record<string, string>>;
  readonly retries: number;
  /** Wall times of the handler. */
  readonly startMs: number;
  readonly endMs: number;
}

export type RemotingDriver = Driver<Command, Result, Received>;
export type Language = 'java4' | 'java5' | 'go' | 'cpp';

/** RocketMQ's remoting port of a broker is this much above its own port. */
const PORT_OFFSET = 3;

export function remotingAddress(endpoint: string): string {
  const { hostname, port } = new URL(endpoint);
  return `${hostname}:${Number(port) + PORT_OFFSET}`;
}

/** Installs the client if it is missing. @returns the command that starts its driver */
export function programOf(folder: Language | 'spring'): string[] {
  const directory = installed(folder, import.meta.dirname);
  if (folder === 'go') return [join(directory, 'driver')];
  if (folder === 'cpp') return [join(directory, 'bin/python'), join(import.meta.dirname, 'cpp/driver.py')];
  const source = join(import.meta.dirname, folder === 'spring' ? 'spring/Application.java' : 'Driver.java');
  // The optimising compiler would take more processor time than the scenarios.
  return ['java', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp', join(directory, '*'), source];
}

export const startDriver = (program: readonly string[]): RemotingDriver => new Driver(program);
