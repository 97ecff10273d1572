import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { until } from '../e2e/test-cluster.ts';

const HOST = '127.0.0.1';
const STOP_GRACE_MS = 20_000;
const READY_TIMEOUT_MS = 60_000;

/** A broker group of one replica process, whose directory is `data` in a temporary one. */
export class OneReplica {
  readonly dir = mkdtempSync(join(tmpdir(), 'ledgermq-data-'));
  readonly dataDir = join(this.dir, 'data');
  readonly process: LocalReplica;
  /** The process takes its variables from here when it starts. */
  readonly #env: Record<string, string> = {};

  private constructor(port: number, flags: readonly string[]) {
    const { dataDir } = this;
    const args = ['--port', String(port), '--data-dir', dataDir, '--segment-bytes', '16MiB', ...flags];
    this.process = new LocalReplica({ brokerName: 'a', replicaId: 1, host: HOST, port, dataDir, args, env: this.#env });
  }

  static async make(flags: readonly string[] = []): Promise<OneReplica> {
    return new OneReplica(await freeBasePort(HOST, 1), flags);
  }

  get endpoint(): string {
    return this.process.endpoint;
  }

  /** @param env variables that change */
  async start(program: string, env: Readonly<Record<string, string>> = {}): Promise<void> {
    Object.assign(this.#env, env);
    this.process.program = program;
    this.process.spawn(() => undefined);
    try {
      await until('the replica is ready', () => this.process.isReady(), READY_TIMEOUT_MS);
    } catch (error) {
      throw new Error(`${(error as Error).message}:\n${await this.process.trouble()}`);
    }
  }

  async untilLevel(level: number): Promise<void> {
    await until(
      `the replica is at level ${level}`,
      async () => (await this.process.status())?.['featureLevel'] === level,
    );
  }

  async stop(): Promise<void> {
    await this.process.end('SIGTERM', STOP_GRACE_MS);
  }

  async kill(): Promise<void> {
    await this.process.end('SIGKILL', 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 });
  }
}
