import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import type { Io } from '../../../src/io/io.ts';
import type { Server } from '../../../src/server.ts';
import { accessWithLogins, CREDENTIALS, SUPER_USER } from '../../sim/logins.ts';
import { otherOf, SITES, type SiteName, TwoSites } from '../../sim/standby/two-sites.ts';
import type { Entry } from '../journal.ts';
import { BROKER_GROUPS } from '../queues.ts';
import type { Setup } from '../setup.ts';

/**
 * The settings that the manual gives for logins and for a standby. TwoSites also makes segments and caches small, so
 * that a few jobs fill them. Everything else has its default.
 */
const SETTINGS = {
  clientAccess: 'enforce',
  peerSecret: 'the secret of all simulated brokers',
  archiveIntervalMs: 1_000,
} as const;

export interface Hardware {
  /** Of each broker group. */
  readonly replicas: number;
  readonly hasStandby: boolean;
}

/** Three broker groups with logins, and a standby that is built alike. */
export class Production implements Disposable {
  readonly sites: TwoSites;
  readonly hardware: Hardware;
  serving: SiteName = 'east';
  readonly #isRelayed: boolean;
  readonly #flags = new Set<string>();
  readonly #unread: Entry[] = [];

  constructor(seed: number, hardware: Hardware) {
    const server = (io: Io) => ({ access: accessWithLogins(io, SUPER_USER), limits: {} });
    const config = hardware.hasStandby ? SETTINGS : { ...SETTINGS, standbyOf: '' };
    this.sites = new TwoSites(seed, { groups: BROKER_GROUPS, replicas: hardware.replicas, config, server });
    this.hardware = hardware;
    this.#isRelayed = seed % 3 === 0;
  }

  [Symbol.dispose](): void {
    this.sites[Symbol.dispose]();
  }

  install(): Promise<void> {
    const { sites, serving } = this;
    if (this.hardware.hasStandby) return sites.install();
    for (const host of sites.hosts(serving)) sites.start(host);
    return sites.untilServing(serving);
  }

  get standby(): SiteName {
    return otherOf(this.serving);
  }

  get nowMs(): number {
    return this.sites.scheduler.nowUs / 1_000;
  }

  leaderOf(brokerName: string): { readonly host: string; readonly server: Server } {
    const leader = this.sites.leader(this.serving, brokerName);
    const [host, server] =
      [...this.sites.servers].find(([, each]) => each === leader) ?? assert.fail(`${brokerName} has no leader`);
    return { host, server };
  }

  /**
   * Clients know one replica of each broker group at both sites. With one seed in three they reach no others, as behind
   * a proxy. An incident then also takes away brokers that relay connections to other groups.
   */
  clientOptions(io: Io, user: string): ClientOptions {
    const { hasStandby, replicas } = this.hardware;
    const endpoints = (hasStandby ? SITES : [this.serving]).flatMap((site) =>
      BROKER_GROUPS.map((brokerName, at) => `ws://${site}-${brokerName}${(at % replicas) + 1}:7460`),
    );
    return {
      endpoints,
      credentials: { ...CREDENTIALS, user },
      logger: false,
      io,
      ...(this.#isRelayed && { relay: 'always' }),
    };
  }

  setupOf(io: Io): Setup {
    return {
      clock: io.clock,
      flags: this.#flags,
      journal: { append: (entry) => this.#unread.push(entry), newEntries: () => this.#unread.splice(0) },
      nowMs: () => this.nowMs,
      connect: (user, clientId) => new LedgerClient({ ...this.clientOptions(io, user), ...(clientId && { clientId }) }),
      createDatabase() {
        const database = new DatabaseSync(':memory:');
        // The store of outcomes asks SQLite for the time, which must be the simulated one.
        database.function('strftime', { varargs: true }, () => Math.floor(io.clock.wallMs() / 1_000));
        return database;
      },
    };
  }
}
