import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeBasePort } from '../../../../src/cli/local/local-ports.ts';
import { type BrokerConfig, readConfig } from '../../../../src/config.ts';
import type { Clock } from '../../../../src/io/clock.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import type { EventFields, EventName } from '../../../../src/metrics/events.ts';
import { createLogger } from '../../../../src/metrics/logger.ts';
import { startServer } from '../../../../src/server/start-server.ts';
import type { Server } from '../../../../src/server.ts';

const READY_POLL_MS = 5;

/** A broker of one replica in this process, with real sockets and files. */
export class OneBroker {
  readonly directory: string;
  readonly port: number;
  readonly server: Server;
  readonly events: (readonly [EventName, EventFields])[];

  private constructor(directory: string, port: number, server: Server, events: OneBroker['events']) {
    this.directory = directory;
    this.port = port;
    this.server = server;
    this.events = events;
  }

  /**
   * @param settings may name files that it writes into the directory
   * @param clock default: that of Node.js
   * @param unchecked settings that are lower than users may set
   */
  static async start(
    settings: (directory: string) => Readonly<Record<string, string | number>>,
    clock?: Clock,
    unchecked: Partial<BrokerConfig> = {},
  ): Promise<OneBroker> {
    const directory = mkdtempSync(join(tmpdir(), 'ledgermq-one-'));
    const port = await freeBasePort('127.0.0.1', 1);
    const { config, settings: inForce } = readConfig({
      flags: { port, dataDir: join(directory, 'data'), segmentBytes: '16MiB', ...settings(directory) },
    });
    const io = clock === undefined ? nodeIo() : { ...nodeIo(), clock };
    const events: OneBroker['events'] = [];
    const logger = createLogger({ level: 'silent', fields: {}, clock: io.clock, destination: undefined });
    const server = await startServer({ ...config, ...unchecked }, io, {
      logger,
      settings: inForce,
      onEvent: (name, fields) => events.push([name, fields]),
    });
    while (server.broker?.ready !== true) await new Promise((resolve) => setTimeout(resolve, READY_POLL_MS));
    return new OneBroker(directory, config.port, server, events);
  }

  get endpoint(): string {
    return `ws://127.0.0.1:${this.port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.server.stop();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
