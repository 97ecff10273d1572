import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { openDashboard } from '../../../src/cli/commands/open-dashboard.ts';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import type { BrokersPage } from '../../../src/dashboard/api/brokers.ts';
import { TestCluster } from '../../integration/e2e/test-cluster.ts';
import { authority } from '../../tools/support/certificates.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { NginxProcess, siteIn } from '../../tools/support/nginx.ts';

const PAGE = join(import.meta.dirname, '../../../docs/operations/servers.md');
const HOST = '127.0.0.1';
/** The address that the ingress reports for its clients. */
const CLIENT = '203.0.113.7';
const WAIT = { timeout: 60_000 };

let cluster: TestCluster;
let nginx: NginxProcess;
let endpoint: string;

// The client uses TLS for all addresses, and the brokers have none. So it reaches none of them directly.
beforeAll(async () => {
  cluster = await TestCluster.start({ trustedProxies: HOST, clientAccess: 'open' });
  const ca = authority();
  const port = await freeBasePort(HOST, 1);
  nginx = await NginxProcess.start(port, (path) => {
    for (const [file, text] of Object.entries({ ...ca.issue({ names: [HOST] }), ca: ca.cert }))
      writeFileSync(path(file), text);
    vi.stubEnv('LEDGERMQ_CA_FILE', path('ca'));
    return siteIn(readFileSync(PAGE, 'utf8'), {
      ...Object.fromEntries(cluster.local.endpoints.map((url, at) => [`10.0.0.${at + 1}:7460`, new URL(url).host])),
      'listen 443': `listen ${HOST}:${port}`,
      '/etc/nginx/ledgermq.crt': path('cert'),
      '/etc/nginx/ledgermq.key': path('key'),
      $proxy_add_x_forwarded_for: CLIENT,
    });
  });
  endpoint = `wss://${HOST}:${port}/ledgermq`;
}, 120_000);

afterAll(async () => {
  vi.unstubAllEnvs();
  await nginx?.stop();
  await cluster?.stop();
});

async function run(...args: string[]): Promise<Ran> {
  const ran = await cli([...args, '--endpoint', endpoint]);
  expect(ran, args.join(' ')).toMatchObject({ exit: 0 });
  expect(ran.stderr.match(/cannot be reached directly/g), args.join(' ')).toHaveLength(1);
  return ran;
}

test('commands work through an ingress with TLS and a path prefix, and each says once that it is relayed', async () => {
  await run('topic', 'create', 'orders');
  await run('send', 'orders', '--body', 'hello');
  expect((await run('consume', 'orders', '--group', 'billing', '--from', 'first', '--max', '1')).stdout).toContain(
    'hello',
  );
  for (const command of ['cluster', 'raft']) {
    const { stdout } = await run(command, 'status');
    expect([stdout.match(/ leader /g)?.length, stdout.match(/ follower /g)?.length], stdout).toEqual([1, 2]);
  }
  const next = ((await cluster.local.waitLeader()) % 3) + 1;
  await run('raft', 'transfer', '--group', 'a', '--to', String(next));
  // A loaded machine may have slow sends, which is a problem for this command.
  const check = async () => JSON.parse((await cli(['cluster', 'check', '--json', '--endpoint', endpoint])).stdout);
  await expect.poll(check).toMatchObject({ brokerGroups: [{ votersUp: 3, leader: expect.any(Number) }], failed: [] });
}, 120_000);

test('each replica sees the address that the ingress reports, not its own machine', async () => {
  // Without an administrator, only clients on the machine of a broker may manage users.
  for (let attempt = 0; attempt < 3; attempt++) {
    const { stderr } = await cli(['user', 'create', 'shop', '--endpoint', endpoint]);
    expect(stderr).toMatch(/NO_PERMISSION.*203\.0\.113\.7/);
  }
}, 120_000);

test('the dashboard shows all replicas, and sends go on when a broker dies', async () => {
  const dashboard = await openDashboard({ endpoints: [endpoint] }, 0);
  onTestFinished(() => dashboard.close());
  const { origin, hash } = new URL(dashboard.url);
  const faults = async (): Promise<unknown> => {
    const answer = await fetch(`${origin}/ui/api/brokers`, {
      headers: { authorization: `Bearer ${hash.replace('#token=', '')}` },
    });
    return ((await answer.json()) as Partial<BrokersPage>).rows?.map(({ fault }) => fault);
  };
  await expect.poll(faults, WAIT).toEqual([null, null, null]);

  await cluster.createTopic('failover');
  const producer = cluster.client({ endpoints: endpoint, logger: false }).producer();
  await producer.send({ topic: 'failover', body: 'before' });
  await cluster.local.kill(await cluster.local.waitLeader());
  expect(await producer.send({ topic: 'failover', body: 'after' })).toMatchObject({ offset: 1 });
}, 180_000);
