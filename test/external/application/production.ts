import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { vi } from 'vitest';
import { LOCAL_HOST, LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { authority } from '../../tools/support/certificates.ts';
import { NginxProcess, siteIn } from '../../tools/support/nginx.ts';
import { cli, type Ran } from '../../unit/cli/run.ts';
import { S3Server } from '../backup/s3-server.ts';
import { DEFINITIONS, USERS } from './definitions.ts';
import { nowMs } from './journal.ts';
import { BROKER_GROUPS } from './queues.ts';
import { Setup } from './setup.ts';
import { PATIENCE_MS } from './stage.ts';

const MANUAL = join(import.meta.dirname, '../../../docs/operations/servers.md');

/** One of the two sites. */
interface Site {
  readonly name: string;
  readonly cluster: LocalCluster;
  /** Of its nginx. */
  readonly endpoint: string;
}

/** Three broker groups of three replicas, with TLS and logins, behind the nginx of the manual; and a standby that is built alike. */
export class Production implements AsyncDisposable {
  readonly setup: Setup;
  readonly #resources: AsyncDisposableStack;
  #serving: Site;
  #standby: Site;

  private constructor(directory: string, serving: Site, standby: Site, resources: AsyncDisposableStack) {
    this.setup = new Setup(directory, `${serving.endpoint},${standby.endpoint}`);
    this.#serving = serving;
    this.#standby = standby;
    this.#resources = resources;
  }

  /** @param onCrash called for a broker that ends without an incident */
  static async start(directory: string, store: 'directory' | 's3', onCrash: (text: string) => void): Promise<Production> {
    await using resources = new AsyncDisposableStack();
    resources.defer(() => void vi.unstubAllEnvs());
    writeFiles(directory);
    await makeArchive(directory, store, resources);
    const startCluster = (name: string, standbyOf: string, basePort = 0): Promise<LocalCluster> =>
      LocalCluster.start({
        dir: join(directory, name),
        clusterId: name,
        groups: BROKER_GROUPS.length,
        basePort,
        readyTimeoutMs: PATIENCE_MS,
        settings: { trustedProxies: LOCAL_HOST, rocketmqClients: 'off', dashboard: 'off', ...(standbyOf && { standbyOf }) },
        onEvent: (event) => {
          if (event.event === 'exited' && !event.expected) onCrash(`a broker of ${name} has ended by itself: ${JSON.stringify(event)}`);
        },
      });
    const startSite = async (name: string, standbyOf: string, basePort = 0): Promise<Site> => {
      const cluster = resources.adopt(await startCluster(name, standbyOf, basePort), (each) => each.kill());
      const port = await freeBasePort(LOCAL_HOST, 1);
      resources.adopt(await NginxProcess.start(port, () => nginxSite(directory, cluster, port)), (nginx) => nginx.stop());
      return { name, cluster, endpoint: `wss://${LOCAL_HOST}:${port}/ledgermq` };
    };
    // The first site is formed without a standby.
    const first = await startCluster('east', '');
    await first.kill();
    const east = await startSite('east', 'west', first.basePort);
    return new Production(directory, east, await startSite('west', 'east'), resources.move());
  }

  /** The one that serves. */
  get cluster(): LocalCluster {
    return this.#serving.cluster;
  }

  /** Resolves when all replicas of the standby follow. */
  async untilStandbyFollows(): Promise<void> {
    for (const beganMs = nowMs(); ; await sleep(1_000)) {
      const { exit, stdout, stderr } = await this.#atStandby('status');
      if (exit === 0 && stdout.match(/ following /g)?.length === BROKER_GROUPS.length) return;
      assert.ok(nowMs() < beganMs + PATIENCE_MS, `the standby does not follow: ${stdout}${stderr}`);
    }
  }

  /** A planned promotion. Resolves when the other site serves. */
  async promote(): Promise<void> {
    const promotion = await this.#atStandby('promote');
    assert.equal(promotion.exit, 0, promotion.stderr);
    assert.equal(promotion.stdout.match(/nothing is lost/g)?.length, BROKER_GROUPS.length, promotion.stdout);
    [this.#serving, this.#standby] = [this.#standby, this.#serving];
    this.setup.httpEndpoint = this.#serving.endpoint;
  }

  /** Makes the former site the standby. Resolves when it follows. */
  async rejoin(): Promise<void> {
    const rejoin = await this.#atStandby('rejoin');
    assert.equal(rejoin.exit, 0, rejoin.stderr);
    await this.untilStandbyFollows();
  }

  /** The command has the variables of a replica. */
  #atStandby(command: string): Promise<Ran> {
    return cli(
      ['standby', command, '--cluster-id', this.#standby.name, '--standby-of', this.#serving.name],
      process.env as Record<string, string>,
    );
  }

  /** Runs `ledgermq definitions apply`. */
  applyDefinitions(): Promise<Ran> {
    return this.cli('definitions', 'apply', this.setup.path('definitions.json'));
  }

  /** Runs a command as the administrator. */
  cli(...args: string[]): Promise<Ran> {
    const { setup } = this;
    return cli(args, {
      LEDGERMQ_ENDPOINT: this.#serving.endpoint,
      LEDGERMQ_RELAY: 'always',
      LEDGERMQ_CA_FILE: setup.path('ca.crt'),
      LEDGERMQ_USER: 'admin',
      LEDGERMQ_PASSWORD_FILE: setup.path('admin.password'),
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}

/** Writes secrets and definitions, and puts the settings of docs/operations/security.md into the environment that brokers inherit. */
function writeFiles(directory: string): void {
  const file = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text, { mode: 0o600 });
    return join(directory, name);
  };
  const ca = authority();
  const { cert, key } = ca.issue({ names: [LOCAL_HOST] });
  const password = (): string => randomBytes(16).toString('hex');
  for (const user of USERS) file(`${user}.password`, password());
  file('definitions.json', JSON.stringify(DEFINITIONS));
  mkdirSync(join(directory, 'flags'));
  const settings = {
    LEDGERMQ_TLS_CERT_FILE: file('tls.crt', cert),
    LEDGERMQ_TLS_KEY_FILE: file('tls.key', key),
    LEDGERMQ_CA_FILE: file('ca.crt', ca.cert),
    LEDGERMQ_ADMIN_PASSWORD_FILE: file('admin.password', password()),
    LEDGERMQ_PEER_SECRET: randomBytes(32).toString('hex'),
    LEDGERMQ_CLIENT_TLS: 'required',
    LEDGERMQ_PEER_TLS: 'required',
    LEDGERMQ_ADMIN_TLS: 'required',
    LEDGERMQ_CLIENT_ACCESS: 'enforce',
  };
  for (const [name, value] of Object.entries(settings)) vi.stubEnv(name, value);
}

async function makeArchive(directory: string, store: 'directory' | 's3', resources: AsyncDisposableStack): Promise<void> {
  const [path, keyFile] = [join(directory, 'archive'), join(directory, 'archive.key')];
  writeFileSync(keyFile, randomBytes(32).toString('base64'), { mode: 0o600 });
  const s3 = store === 's3' ? resources.adopt(await S3Server.start(path), (server) => server.stop()) : null;
  if (s3 === null) mkdirSync(path);
  const settings = {
    LEDGERMQ_ARCHIVE_URL: s3?.url('sites') ?? path,
    LEDGERMQ_ARCHIVE_KEY_FILE: keyFile,
    LEDGERMQ_ARCHIVE_INTERVAL_MS: '1000',
    ...(s3 && { LEDGERMQ_ARCHIVE_ENDPOINT: s3.endpoint, LEDGERMQ_ARCHIVE_CREDENTIALS: s3.credentials }),
  };
  for (const [name, value] of Object.entries(settings)) vi.stubEnv(name, value);
}

/** nginx leads to one replica of each broker group, so an incident also takes away brokers that relay connections to other groups. */
function nginxSite(directory: string, cluster: LocalCluster, port: number): string {
  const hosts = BROKER_GROUPS.map((brokerName, at) => new URL(cluster.replica(at + 1, brokerName).endpoint).host);
  return siteIn(readFileSync(MANUAL, 'utf8'), {
    ...Object.fromEntries(hosts.map((host, at) => [`10.0.0.${at + 1}:7460`, `${host} max_fails=0`])),
    'listen 443': `listen ${LOCAL_HOST}:${port}`,
    'proxy_pass http:': 'proxy_pass https:',
    '/etc/nginx/ledgermq.crt': join(directory, 'tls.crt'),
    '/etc/nginx/ledgermq.key': join(directory, 'tls.key'),
  });
}
