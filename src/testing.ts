/**
 * Runs a real broker in the process of a test: one replica with a temporary directory and free ports. It syncs to disk
 * like in production.
 *
 *     import { startTestBroker } from 'ledgermq/testing';
 *
 *     await using broker = await startTestBroker({ topics: { orders: 4 } });
 *     await using client = new LedgerClient({ endpoints: broker.endpoint });
 */
import './base/node-version.ts';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LedgerClient } from './client/ledger-client.ts';
import { recordOf, text, whole } from './client/options/field.ts';
import { Shape } from './client/options/shape.ts';
import { resolveConfig } from './config.ts';
import type { Io } from './io/io.ts';
import { nodeIo } from './io/node/io.ts';
import { sleep } from './io/waits.ts';
import { createLogger } from './metrics/logger.ts';
import type { Server } from './server/replica-server.ts';
import { startServer } from './server/start-server.ts';
import { advance, TestClock } from './testing/advance.ts';

export { testJob } from './testing/test-job.ts';
export type { TestedAttempt, TestJob } from './testing/test-job-types.ts';

const HOST = '127.0.0.1';
/**
 * Another process may take the port, or the next one for peers, after the check that it is free. Then another port is
 * tried.
 */
const MAX_PORT_TRIES = 20;
const READY_POLL_MS = 5;
const READY_TIMEOUT_MS = 30_000;
/** The smallest allowed segment. */
const SEGMENT_BYTES = 16 * 1024 * 1024;

/** Options of startTestBroker(). */
export interface TestBrokerOptions {
  /**
   * Topics to create before the broker is ready, with their numbers of queues. Other topics are created by their first
   * send, pop consumer or schedule.
   */
  readonly topics?: Readonly<Record<string, number>>;
  /** Level of the broker's log on standard output. Default: silent. */
  readonly logLevel?: 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'fatal' | 'silent';
}

const OPTIONS = new Shape<TestBrokerOptions>('options of startTestBroker()', {
  topics: recordOf(whole(1, 0xffff, 'queues'), 'numbers of queues by topic'),
  logLevel: text,
});

/** A running test broker. `await using` stops it at the end of the block. */
export interface TestBroker extends AsyncDisposable {
  /** Address for the option `endpoints` of a client: ws://host:port. */
  readonly endpoint: string;
  /**
   * Moves the broker's time forwards, by up to ten years. Time stops whenever a delayed message, a retry or a schedule
   * is due, until that is in its queue and the workers have handled it. They get up to 10 s at each stop.
   */
  advance(ms: number): Promise<void>;
  /** Stops the broker and deletes its directory. Safe to repeat. */
  stop(): Promise<void>;
}

/**
 * Starts a broker. Resolves when it is ready and has the topics. If it cannot start, the promise rejects and the
 * directory is deleted.
 */
export async function startTestBroker(given: TestBrokerOptions = {}): Promise<TestBroker> {
  const options = OPTIONS.read(given);
  const system = nodeIo();
  const clock = new TestClock(system.clock);
  const io = { ...system, clock };
  const directory = await mkdtempDisposable(join(tmpdir(), 'ledgermq-test-'));
  let server: Server | null = null;
  let stopped: Promise<void> | null = null;
  const stop = (): Promise<void> => {
    stopped ??= (async () => {
      await server?.drain();
      await server?.stop();
      // A stopped server lets its periodic timers run out, which takes seconds. Test runners report that as a leak.
      clock.stop();
      await directory.remove();
    })();
    return stopped;
  };
  try {
    const started = await startOnFreePorts(io, directory.path, options.logLevel ?? 'silent');
    server = started.server;
    await ready(io, server);
    const endpoint = `ws://${HOST}:${started.port}`;
    await makeTopics(endpoint, options.topics ?? {});
    return { endpoint, advance: (ms) => advance(started.server, clock, ms), stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

async function startOnFreePorts(io: Io, dataDir: string, logLevel: string): Promise<{ server: Server; port: number }> {
  for (let tries = 1; ; tries++) {
    const port = await freePort(io);
    const config = resolveConfig({
      flags: { port, dataDir, logLevel, segmentBytes: SEGMENT_BYTES, autoCreateTopics: 'on', rocketmqClients: 'off' },
    });
    const logger = createLogger({
      level: logLevel,
      fields: { broker: config.brokerName },
      clock: io.clock,
      destination: io.output,
    });
    try {
      return { server: await startServer(config, io, { logger, adminHttp: false }), port };
    } catch (error) {
      if (tries === MAX_PORT_TRIES || !String(error).includes('EADDRINUSE')) throw error;
    }
  }
}

async function freePort(io: Io): Promise<number> {
  const handlers = () => ({ onData: () => undefined, onClose: () => undefined });
  const listener = await io.net.listenStream(HOST, 0, handlers);
  await listener.close();
  return Math.min(listener.port, 65_000);
}

/** Waits until the broker is ready: a single replica elects itself at once, but must first sync an entry to disk. */
async function ready({ clock }: Io, server: Server): Promise<void> {
  const deadlineMs = clock.monotonicMs() + READY_TIMEOUT_MS;
  while (server.broker?.ready !== true) {
    if (server.state === 'failed') throw await server.ended;
    if (clock.monotonicMs() > deadlineMs)
      throw new Error(`the broker is still ${server.state} after ${READY_TIMEOUT_MS} ms`);
    await sleep(clock, READY_POLL_MS);
  }
}

async function makeTopics(endpoint: string, topics: Readonly<Record<string, number>>): Promise<void> {
  if (Object.keys(topics).length === 0) return;
  // No `await using`: a Node that cannot parse this file would never reach the check of its version.
  const client = new LedgerClient({ endpoints: endpoint });
  try {
    for (const [topic, queues] of Object.entries(topics)) await client.admin().createTopic(topic, { queues });
  } finally {
    await client.close();
  }
}
