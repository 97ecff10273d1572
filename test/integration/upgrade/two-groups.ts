import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeBasePort, PORT_STRIDE } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';

const HOST = '127.0.0.1';
const READY_TIMEOUT_MS = 30_000;

/** The broker groups `a` and `b`, with one replica process each. Their directories have their names. */
export class TwoGroups {
  readonly dir = mkdtempSync(join(tmpdir(), 'ledgermq-groups-'));
  readonly a: LocalReplica;
  readonly b: LocalReplica;
  readonly env: Readonly<Record<string, string>>;

  private constructor(basePort: number, env: Readonly<Record<string, string>>) {
    this.env = env;
    const seeds = `${HOST}:${basePort},${HOST}:${basePort + PORT_STRIDE}`;
    const replicaOf = (brokerName: string, port: number): LocalReplica => {
      const dataDir = join(this.dir, brokerName);
      const flags = { 'broker-name': brokerName, port, seeds, 'data-dir': dataDir, 'segment-bytes': '16MiB' };
      const args = Object.entries(flags).flatMap(([flag, value]) => [`--${flag}`, String(value)]);
      return new LocalReplica({ brokerName, replicaId: 1, host: HOST, port, dataDir, args, env });
    };
    this.a = replicaOf('a', basePort);
    this.b = replicaOf('b', basePort + PORT_STRIDE);
  }

  static async make(env: Readonly<Record<string, string>> = {}): Promise<TwoGroups> {
    return new TwoGroups(await freeBasePort(HOST, 2), env);
  }

  get replicas(): LocalReplica[] {
    return [this.a, this.b];
  }

  get endpoints(): string[] {
    return this.replicas.map(({ endpoint }) => endpoint);
  }

  async start(program: string, replicas: readonly LocalReplica[] = this.replicas): Promise<void> {
    for (const replica of replicas) {
      replica.program = program;
      replica.spawn(() => undefined);
    }
    for (const replica of replicas)
      await until(`${replica.brokerName} is ready`, () => replica.isReady(), READY_TIMEOUT_MS);
  }

  /** Waits until each group knows the other one's leader. */
  async untilAcquainted(): Promise<void> {
    for (const { brokerName, endpoint } of this.replicas) {
      await until(`${brokerName} knows both leaders`, async () => {
        await using client = new LedgerClient({ endpoints: endpoint, logger: false });
        const { brokers } = await client.admin().clusterStatus();
        return brokers.filter(({ leader }) => leader !== 0).length === this.replicas.length;
      });
    }
  }

  async kill(): Promise<void> {
    await Promise.all(this.replicas.map((replica) => replica.end('SIGKILL', 0)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 });
  }
}
