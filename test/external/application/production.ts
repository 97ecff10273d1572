import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { vi } from 'vitest';
import { LOCAL_HOST, LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { definitionsOf, USERS } from '../../application/definitions.ts';
import { BROKER_GROUPS, QUEUES } from '../../application/queues.ts';
import { PATIENCE_MS } from '../../application/times.ts';
import { authority } from '../../tools/support/certificates.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { NginxProcess, siteIn } from '../../tools/support/nginx.ts';
import { RealSetup } from './setup.ts';

const MANUAL = join(import.meta.dirname, '../../../docs/operations/servers.md');

/** Three broker groups of one replica, with TLS and logins, behind the nginx of the manual. */
export class Production implements AsyncDisposable {
  readonly setup: RealSetup;
  readonly cluster: LocalCluster;
  readonly #resources: AsyncDisposableStack;

  private constructor(setup: RealSetup, cluster: LocalCluster, resources: AsyncDisposableStack) {
    this.setup = setup;
    this.cluster = cluster;
    this.#resources = resources;
  }

  /** @param onCrash called for a broker that ends without an incident */
  static async start(directory: string, onCrash: (text: string) => void): Promise<Production> {
    await using resources = new AsyncDisposableStack();
    resources.defer(() => void vi.unstubAllEnvs());
    writeFiles(directory);

    const cluster = await LocalCluster.start({
      dir: join(directory, 'brokers'),
      groups: BROKER_GROUPS.length,
      replicas: 1,
      basePort: 0,
      readyTimeoutMs: PATIENCE_MS,
      settings: { trustedProxies: LOCAL_HOST },
      onEvent: (event) => {
        if (event.event === 'exited' && !event.expected)
          onCrash(`a broker has ended by itself: ${JSON.stringify(event)}`);
      },
    });
    resources.defer(() => cluster.kill());

    const port = await freeBasePort(LOCAL_HOST, 1);
    resources.adopt(await NginxProcess.start(port, () => nginxSite(directory, cluster, port)), (nginx) => nginx.stop());
    const setup = new RealSetup(directory, `wss://${LOCAL_HOST}:${port}/ledgermq`);
    resources.use(setup.journal);
    return new Production(setup, cluster, resources.move());
  }

  /** Runs `ledgermq definitions apply`. */
  applyDefinitions(): Promise<Ran> {
    return this.cli('definitions', 'apply', this.setup.path('definitions.json'));
  }

  /** Runs a command as the administrator. */
  cli(...args: string[]): Promise<Ran> {
    const { setup } = this;
    return cli(args, {
      LEDGERMQ_ENDPOINT: setup.endpoint,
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

/**
 * Writes secrets and definitions, and puts the settings of docs/operations/security.md into the environment that
 * brokers inherit.
 */
function writeFiles(directory: string): void {
  const file = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text, { mode: 0o600 });
    return join(directory, name);
  };
  const ca = authority();
  const { cert, key } = ca.issue({ names: [LOCAL_HOST] });
  const password = (): string => randomBytes(16).toString('hex');
  for (const user of USERS) file(`${user}.password`, password());
  file('definitions.json', JSON.stringify(definitionsOf(QUEUES)));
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

/** nginx leads to each broker, so an incident also takes away brokers that relay connections to other groups. */
function nginxSite(directory: string, cluster: LocalCluster, port: number): string {
  const hosts = BROKER_GROUPS.map((brokerName) => new URL(cluster.replica(1, brokerName).endpoint).host);
  return siteIn(readFileSync(MANUAL, 'utf8'), {
    ...Object.fromEntries(hosts.map((host, at) => [`10.0.0.${at + 1}:7460`, `${host} max_fails=0`])),
    'listen 443': `listen ${LOCAL_HOST}:${port}`,
    'proxy_pass http:': 'proxy_pass https:',
    '/etc/nginx/ledgermq.crt': join(directory, 'tls.crt'),
    '/etc/nginx/ledgermq.key': join(directory, 'tls.key'),
  });
}
