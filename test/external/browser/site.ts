/** The dashboard as a team runs it: three replicas that demand logins, and a browser that is logged in. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { LOCAL_HOST, type LocalCluster, type LocalClusterOptions } from '../../../src/cli/local/local-cluster.ts';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import type { LedgerClient } from '../../../src/index.ts';
import { TestCluster, until } from '../../integration/e2e/test-cluster.ts';
import { authority } from '../../tools/support/certificates.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { NginxProcess } from '../../tools/support/nginx.ts';
import { launchChromium } from './chromium.ts';

export const PATIENT = { timeout: 60_000 };
/** For the hook that calls startSite(). */
export const START_MS = 3 * PATIENT.timeout;

const CREDENTIALS = { user: 'admin', password: 'a password for all' };
const FIRST_LEADER = 2;

export interface SiteOptions extends Pick<LocalClusterOptions, 'groups' | 'settings'> {
  /** The browser reaches the page over TLS, through nginx and under a path prefix. Default false. */
  readonly isProxied?: boolean;
  /** Of the browser. Default UTC. */
  readonly timezoneId?: string;
}

/**
 * Replica 1 of the broker group `a` serves the page, and has the session. Replica 2 leads that group at first, so a test
 * can kill the leader and keep its page.
 */
export interface Site extends AsyncDisposable {
  readonly cluster: LocalCluster;
  /** Logged in as the administrator, like the page. */
  readonly client: LedgerClient;
  /** 1,280 pixels wide. */
  readonly page: Page;
  /** Of the page, with a slash at its end. */
  readonly url: string;
  /** Creates another client, which ends with the site. */
  connect(clientId: string): LedgerClient;
  /** Runs a `ledgermq` command as the administrator. */
  cli(...args: string[]): Promise<Ran>;
  /** Loads the page anew at an address such as `jobs/mails?state=waiting`, and waits for its first answer. */
  open(address: string): Promise<void>;
  /** Clicks the button with exactly this name. */
  press(name: string): Promise<void>;
  /** Fills in the form that the page shows. */
  logIn(): Promise<void>;
  /** Transfers the leadership of the broker group `a`, and waits until the new leader is ready. */
  lead(replicaId: number): Promise<void>;
}

export async function startSite(options: SiteOptions = {}): Promise<Site> {
  const { groups = 1, isProxied = false, timezoneId = 'UTC' } = options;
  await using stack = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), 'ledgermq-site-'));
  stack.defer(() => rmSync(directory, { recursive: true }));
  const adminPasswordFile = join(directory, 'password');
  writeFileSync(adminPasswordFile, CREDENTIALS.password);

  const access = { clientAccess: 'enforce', adminPasswordFile, trustedProxies: LOCAL_HOST };
  const settings = { ...access, segmentBytes: '16MiB', autoCreateTopics: 'on' };
  const brokers = await TestCluster.start({ ...settings, ...options.settings }, { groups });
  stack.defer(() => brokers.stop());
  const cluster = brokers.local;
  const { adminUrl } = cluster.replica(1);
  const url = isProxied ? await startProxy(adminUrl, stack) : `${adminUrl}/`;

  const browser = stack.adopt(await launchChromium(), (each) => each.close());
  // The browser does not know the authority that signed the proxy's certificate.
  const context = await browser.newContext({ ignoreHTTPSErrors: true, timezoneId });
  context.setDefaultTimeout(PATIENT.timeout);
  const page = await context.newPage();

  const env = {
    LEDGERMQ_ENDPOINT: cluster.endpoints.join(),
    LEDGERMQ_USER: CREDENTIALS.user,
    LEDGERMQ_PASSWORD_FILE: adminPasswordFile,
  };
  const connect = (clientId: string): LedgerClient =>
    brokers.client({ credentials: CREDENTIALS, clientId, logger: false });
  const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
  const answered = (): Promise<void> => page.locator('main[aria-busy=false]').waitFor();
  const open = async (address: string): Promise<void> => {
    await page.goto('about:blank');
    await page.goto(`${url}#/${address}`);
    await answered();
  };
  const logIn = async (): Promise<void> => {
    await page.getByLabel('User').fill(CREDENTIALS.user);
    await page.getByLabel('Password').fill(CREDENTIALS.password);
    await Promise.all([page.waitForEvent('load'), press('Log in')]);
    await answered();
  };
  const lead = (replicaId: number): Promise<void> => {
    const isLeader = async (): Promise<boolean> => {
      if ((await cluster.leader()) === replicaId) return (await cluster.replica(replicaId).isReady()) === true;
      await cli(['raft', 'transfer', '--group', 'a', '--to', String(replicaId)], env);
      return false;
    };
    return until(`replica ${replicaId} leads`, isLeader, PATIENT.timeout);
  };

  await lead(FIRST_LEADER);
  await open('');
  await logIn();

  const all = stack.move();
  return {
    cluster,
    client: connect('web'),
    page,
    url,
    connect,
    cli: (...args) => cli(args, env),
    open,
    press,
    logIn,
    lead,
    [Symbol.asyncDispose]: () => all.disposeAsync(),
  };
}

/** Sets the headers that the manual asks for. @returns the address of the page */
async function startProxy(adminUrl: string, stack: AsyncDisposableStack): Promise<string> {
  const port = await freeBasePort(LOCAL_HOST, 1);
  const nginx = await NginxProcess.start(port, (path) => {
    for (const [file, text] of Object.entries(authority().issue({ names: [LOCAL_HOST] })))
      writeFileSync(path(file), text);
    return `server {
      listen ${LOCAL_HOST}:${port} ssl;
      ssl_certificate ${path('cert')};
      ssl_certificate_key ${path('key')};
      location /ledgermq/ {
        proxy_pass ${adminUrl}/;
        proxy_set_header Host $http_host;
        proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        proxy_set_header X-Forwarded-Proto $scheme;
      }
    }`;
  });
  stack.defer(() => nginx.stop());
  return `https://${LOCAL_HOST}:${port}/ledgermq/`;
}
