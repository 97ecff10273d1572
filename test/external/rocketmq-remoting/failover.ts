import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { until } from '../../integration/e2e/test-cluster.ts';
import type { Received, RemotingDriver } from './commands.ts';
import { consume, type Stage, WAIT_MS } from './stage.ts';

const PAUSE_MS = 100;
const QUEUES = 4;
/** The orderly consumers are in a handler for most of the time, so two owners of a queue would soon overlap. */
const HANDLE_MS = 400;

/** Sends one message after the other to each queue in rotation, until it is stopped. */
export class Load {
  readonly acknowledged: string[] = [];
  readonly #sending: Promise<void>;
  #isStopped = false;

  constructor(driver: RemotingDriver, client: string, topic: string) {
    this.#sending = this.#send(driver, client, topic);
  }

  async untilMore(count: number): Promise<void> {
    const wanted = this.acknowledged.length + count;
    await until('sends succeed', () => this.acknowledged.length >= wanted, WAIT_MS);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#sending;
  }

  async #send(driver: RemotingDriver, client: string, topic: string): Promise<void> {
    for (let n = 0; !this.#isStopped; n++) {
      const body = `${client} ${n}`;
      const [result] = await driver.ask({
        do: 'send',
        client,
        how: 'selector',
        messages: [{ topic, body, selector: n, properties: {} }],
      });
      if (result?.error === undefined) this.acknowledged.push(body);
      await sleep(PAUSE_MS);
    }
  }
}

/**
 * Two orderly consumers of one group, on different brokers. The process of one is stopped until the other has taken its
 * locks.
 */
export class OrderlyPair {
  readonly #stopped: RemotingDriver;
  readonly #load: Load;
  readonly #first: readonly Received[];
  readonly #second: readonly Received[];
  #stoppedMs = 0;

  private constructor(stopped: RemotingDriver, load: Load, first: readonly Received[], second: readonly Received[]) {
    this.#stopped = stopped;
    this.#load = load;
    this.#first = first;
    this.#second = second;
  }

  /** Resolves when each has two queues. @param running also has the producer `producer` */
  static async start(
    stage: Stage,
    stopped: RemotingDriver,
    running: RemotingDriver,
    producer: string,
  ): Promise<OrderlyPair> {
    const options = {
      kind: 'orderly',
      topic: await stage.topic('locked'),
      group: 'locked',
      handleMs: HANDLE_MS,
    } as const;
    const first = await consume(stopped, 'locked-1', { ...options, ...stage.here.access });
    const second = await consume(running, 'locked-2', { ...options, ...stage.there.access });
    const pair = new OrderlyPair(stopped, new Load(running, producer, options.topic), first, second);
    await pair.#untilShared(0);
    return pair;
  }

  stop(): void {
    this.#stoppedMs = Date.now();
    this.#stopped.signal('SIGSTOP');
  }

  async resumeAndCheck(): Promise<void> {
    const taken = (): Set<string> => queuesOf(this.#second.filter(({ startMs }) => startMs > this.#stoppedMs));
    await until('the running consumer has all queues', () => taken().size === QUEUES, WAIT_MS);
    const resumedMs = Date.now();
    this.#stopped.signal('SIGCONT');
    await this.#untilShared(resumedMs + 2 * HANDLE_MS);
    await this.#load.stop();
    for (const queue of queuesOf(this.#second)) {
      const [first = [], second = []] = [this.#first, this.#second].map((all) =>
        all.filter((message) => message.queue === queue),
      );
      // No lock can recall the handler that was running when its process was stopped.
      const frozen = first.find(({ endMs }) => endMs >= resumedMs);
      const runs = [...first.filter((run) => run !== frozen), ...second].sort((a, b) => a.startMs - b.startMs);
      expect(runs.filter((run, at) => run.startMs < (runs[at - 1]?.endMs ?? 0))).toEqual([]);
    }
  }

  /** Waits until the latest messages of two queues went to each consumer. */
  async #untilShared(sinceMs: number): Promise<void> {
    const isShared = (): boolean => {
      const runs = [...this.#first, ...this.#second]
        .filter(({ startMs }) => startMs >= sinceMs)
        .sort((a, b) => a.startMs - b.startMs);
      const latest = [...new Map(runs.map((run) => [run.queue, run])).values()];
      return latest.length === QUEUES && latest.filter((run) => this.#first.includes(run)).length === QUEUES / 2;
    };
    await until('each orderly consumer has two queues', isShared, WAIT_MS);
  }
}

const queuesOf = (received: readonly Received[]): Set<string> => new Set(received.map(({ queue }) => queue));
