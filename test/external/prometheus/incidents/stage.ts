import assert from 'node:assert/strict';
import { entryOf, type PermissionEntry } from '../../../../src/client/admin/users.ts';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import type { ClientOptions } from '../../../../src/client/options.ts';
import { type BrokerConfig, resolveConfig } from '../../../../src/config.ts';
import { answerPage } from '../../../../src/dashboard/answers/dispatch.ts';
import type { PageName, Pages } from '../../../../src/dashboard/api/pages.ts';
import { type Brokers, connect } from '../../../../src/dashboard/connected.ts';
import { Query } from '../../../../src/dashboard/rows.ts';
import type { Io } from '../../../../src/io/io.ts';
import { sleep } from '../../../../src/io/waits.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { SimDisk } from '../../../sim/disk.ts';
import { CREDENTIALS, SUPER_USER } from '../../../sim/logins.ts';
import { SimNet } from '../../../sim/net.ts';
import { withPooledPages } from '../../../sim/page-pool.ts';
import { SimProcess } from '../../../sim/process.ts';
import { SimScheduler } from '../../../sim/scheduler.ts';
import { SimStore } from '../../../sim/store.ts';
import { Replica } from './replica.ts';

const PORT = 7460;
const POLL_MS = 100;
const SECURE = {
  clientAccess: 'enforce',
  clientTls: 'required',
  peerSecret: 'the secret of all simulated brokers',
} as const;
export const MINUTE = 60_000;

export interface Setting {
  /** The number of replicas of each broker group. Default: one group, `a`, of one. */
  readonly groups?: Readonly<Record<string, number>>;
  readonly config?: Partial<BrokerConfig>;
  /** With logins and TLS. */
  readonly isSecure?: boolean;
  readonly hasArchive?: boolean;
}

/** A cluster in simulated time, and the machine of its application and its operator. */
export class Stage {
  /** By broker group, and then by id. A replica's host is like `a1`. */
  readonly replicas: Replica[] = [];
  readonly store: SimStore;
  readonly net: SimNet;
  /** Of the administrator. */
  readonly clientOptions: Brokers;
  readonly #scheduler: SimScheduler = new SimScheduler(1);
  readonly #setting: Setting;
  readonly #io: Io;
  readonly #realWork: (() => Promise<void>)[] = [];
  #machines = 0;
  #client: LedgerClient | null = null;

  constructor(setting: Setting) {
    this.#setting = setting;
    this.net = new SimNet(this.#scheduler);
    this.net.hasTls = setting.isSecure === true;
    this.store = new SimStore(this.#scheduler.prng.fork());

    for (const [brokerName, size] of Object.entries(setting.groups ?? { a: 1 })) {
      const replicas = Array.from({ length: size }, (_, at) => ({
        replicaId: at + 1,
        host: `${brokerName}${at + 1}`,
        port: PORT,
      }));
      const seeds = this.replicas.map(({ machine }) => `${machine.name}:${PORT}`);
      for (const replica of replicas) {
        const flags = {
          ...replica,
          replicas,
          seeds,
          clusterId: 'ledgermq',
          brokerName,
          dataDir: '/data',
          segmentBytes: '16MiB',
        };
        const config = { ...resolveConfig({ flags }), ...(setting.isSecure && SECURE), ...setting.config };
        this.replicas.push(this.newReplica(replica.host, config));
      }
    }

    this.#io = this.#machine('application').start(() => {});
    const endpoints = this.replicas.map(
      ({ machine }) => `${setting.isSecure ? 'wss' : 'ws'}://${machine.name}:${PORT}`,
    );
    this.clientOptions = {
      endpoints,
      logger: false,
      io: this.#io,
      ...(setting.isSecure && { credentials: CREDENTIALS }),
    };
  }

  get client(): LedgerClient {
    this.#client ??= this.connect();
    return this.#client;
  }

  get nowMs(): number {
    return this.#scheduler.nowUs / 1_000;
  }

  /** Of broker group `a`. */
  get leader(): Replica {
    return this.#groupA.find(({ server }) => server?.broker?.ready === true) ?? assert.fail('no replica leads');
  }

  get followers(): [Replica, Replica] {
    const followers = this.#groupA.filter((replica) => replica !== this.leader);
    assert.equal(followers.length, 2);
    return followers as [Replica, Replica];
  }

  get #groupA(): Replica[] {
    return this.replicas.filter(({ config }) => config.brokerName === 'a');
  }

  readonly fail = (error: unknown): void => this.#scheduler.fail(error);

  readonly sleep = (ms: number): Promise<void> => sleep(this.#io.clock, ms);

  /** Repeats an act until the run ends. Its error fails the run. */
  readonly every = (ms: number, act: (count: number) => Promise<unknown>): void => {
    const repeat = async (): Promise<void> => {
      for (let count = 0; ; count++) await act(count).then(() => this.sleep(ms));
    };
    repeat().catch(this.fail);
  };

  readonly until = async (holds: () => boolean): Promise<void> => {
    const deadlineMs = this.nowMs + 5 * MINUTE;
    while (!holds()) {
      assert.ok(this.nowMs < deadlineMs, `in vain: ${holds}`);
      await this.sleep(POLL_MS);
    }
  };

  /** A page of a dashboard that was just opened, which is also what `cluster check` and `group explain` print. */
  readonly page = async <P extends PageName>(name: P, query: Record<string, string> = {}): Promise<Pages[P]> => {
    const { sources, close } = connect(this.clientOptions);
    return (await answerPage(sources, name, new Query(new URLSearchParams(query))).finally(close)) as Pages[P];
  };

  /** The client of another process. */
  connect(options: ClientOptions = {}): LedgerClient {
    return new LedgerClient({ ...this.clientOptions, ...options });
  }

  /** For requests that only commands make. */
  async withCore(work: (core: ClientCore) => Promise<unknown>): Promise<void> {
    const core = openCore(this.clientOptions, 'operator');
    await work(core).finally(() => core.close());
  }

  /** Creates a user with the administrator's password, because `users().create()` would wait for a real thread. */
  addUser(name: string, permission: PermissionEntry): Promise<void> {
    const permissions = [entryOf(permission)];
    const user = { ...SUPER_USER, name, type: 'normal', permissions } as const;
    return this.withCore((core) => core.askLeader('a', Op.userPut, { user, kept: [], keptFrom: '' }));
  }

  /** It does not run yet, and is scraped only if it is added to `replicas`. */
  newReplica(host: string, config: BrokerConfig): Replica {
    return new Replica(this.#machine(host), config, this.#setting.hasArchive ? this.store : null, this.fail);
  }

  newDisk(host: string): SimDisk {
    return new SimDisk(host, this.#scheduler);
  }

  /** Simulated time stands still during this work. */
  inRealTime<T>(work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => void this.#realWork.push(() => work().then(resolve, reject)));
  }

  /** Forms the cluster, and runs it until the story has ended. */
  async play(story: () => Promise<void>): Promise<void> {
    let hasEnded = false;
    for (const replica of this.replicas) replica.start();
    this.sleep(5_000)
      .then(story)
      .then(() => {
        hasEnded = true;
      }, this.fail);

    await withPooledPages(async () => {
      while (!hasEnded) {
        assert.ok(this.nowMs < 120 * MINUTE, 'the story has not ended');
        await this.#scheduler.run(this.#scheduler.nowUs + 1e6);
        for (const work of this.#realWork.splice(0)) await work();
      }
    });
  }

  #machine(host: string): SimProcess {
    return new SimProcess(++this.#machines, host, this.#scheduler, this.net, this.newDisk(host), (_, error) =>
      this.fail(error),
    );
  }
}
