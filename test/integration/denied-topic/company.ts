/** A cluster of two broker groups that requires logins, and its users. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { vi } from 'vitest';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { openCore } from '../../../src/client/open-core.ts';
import type { LedgerClient } from '../../../src/index.ts';
import { SHARED_TOPICS } from '../../../src/protocol/names.ts';
import { TestCluster } from '../e2e/test-cluster.ts';

export const PASSWORD = 'the password of all users';
export const BROKER_NAMES = ['a', 'b'];
/** The other team's topic, and the prefix of its consumer groups. */
export const SALES = 'sales';
export const SEGMENT_BYTES = 16 * 1024 * 1024;
/** Longer than the log is kept. */
const PAST_MS = 4 * 24 * 3_600_000;

const allow = (actions: string, resource: string) => ({ actions: actions.split(','), resource });
const DENIAL = { actions: ['All'], resource: 'Topic:payroll*', effect: 'Deny' };
const SALES_GROUPS = allow('All', `Group:${SALES}*`);

const USERS = {
  /** Owns the data. It may also read the topics that have messages of all teams. */
  payroll: [
    allow('All', 'Topic:payroll*'),
    allow('All', 'Group:payroll*'),
    allow('Get', 'Cluster:*'),
    ...SHARED_TOPICS.map((topic) => allow('Sub,Get', `Topic:${topic}`)),
  ],
  sales: [allow('All', `Topic:${SALES}*`), SALES_GROUPS],
  /** May do everything with every other topic, and look at everything else. */
  analyst: [allow('All', 'Topic:*'), allow('Get,List', '*'), SALES_GROUPS, DENIAL],
  /** The same, and has a wildcard for all consumer groups. */
  operator: [allow('All', 'Topic:*'), allow('All', 'Group:*'), allow('Get,List', '*'), DENIAL],
};
export type UserName = keyof typeof USERS | 'admin';

export class Company {
  readonly #directory = mkdtempSync(join(tmpdir(), 'ledgermq-denied-'));
  readonly #cores: ClientCore[] = [];
  readonly passwordFile = this.file('password', PASSWORD);
  cluster!: TestCluster;

  /** The brokers' clocks begin some days in the past, until endPast(). */
  async start(): Promise<void> {
    vi.stubEnv('NODE_OPTIONS', `--import=${join(import.meta.dirname, '../e2e/shifted-clock.ts')}`);
    vi.stubEnv('LEDGERMQ_TEST_SHIFT_FILE', this.file('shift', String(-PAST_MS)));
    const access = {
      clientAccess: 'enforce',
      adminPasswordFile: this.passwordFile,
      signingKeyFile: this.file('key', 'k'.repeat(64)),
    };
    const transactions = { transactionTimeoutMs: 0, transactionCheckIntervalMs: 500, transactionCheckMax: 1 };
    const settings = { ...access, ...transactions, segmentBytes: SEGMENT_BYTES };
    this.cluster = await TestCluster.start(settings, { groups: BROKER_NAMES.length, replicas: 1 }).finally(() =>
      vi.unstubAllEnvs(),
    );

    const users = this.client('admin').admin().users();
    for (const [name, permissions] of Object.entries(USERS))
      await users.create(name, { password: PASSWORD, rocketmqClients: true, permissions });
  }

  endPast(): void {
    this.file('shift', '0');
  }

  /** The client port of the first broker. Its other ports follow. */
  get port(): number {
    return Number(new URL(this.cluster.local.endpoints[0] as string).port);
  }

  client(user: UserName): LedgerClient {
    return this.cluster.client({ credentials: { user, password: PASSWORD }, logger: false });
  }

  /** For single requests of the native protocol. */
  core(user: UserName, events: Parameters<typeof openCore>[2] = {}): ClientCore {
    const options = {
      endpoints: this.cluster.local.endpoints,
      credentials: { user, password: PASSWORD },
      logger: false,
    } as const;
    const core = openCore(options, 'test', events);
    this.#cores.push(core);
    return core;
  }

  /** @returns the path */
  file(name: string, content: string): string {
    const path = join(this.#directory, name);
    writeFileSync(path, content, { mode: 0o600 });
    return path;
  }

  async stop(): Promise<void> {
    for (const core of this.#cores) core.close();
    await this.cluster?.stop();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
