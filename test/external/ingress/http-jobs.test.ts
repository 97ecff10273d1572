import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import type { LedgerClient } from '../../../src/index.ts';
import { TestCluster, until } from '../../integration/e2e/test-cluster.ts';
import { call } from '../../integration/gateway/http-jobs/http.ts';
import { authority } from '../../tools/support/certificates.ts';
import { NginxProcess, siteIn } from '../../tools/support/nginx.ts';

const PAGE = join(import.meta.dirname, '../../../docs/operations/servers.md');
const HOST = '127.0.0.1';
const PASSWORD = 'password of all';
const LOGIN = `shop:${PASSWORD}`;

const directory = mkdtempSync(join(tmpdir(), 'ledgermq-http-'));
const path = (file: string): string => join(directory, file);
const portOf = (url: string): number => Number(new URL(url).port);

let cluster: TestCluster;
let client: LedgerClient;
let nginx: NginxProcess;
let ingress: string;

beforeAll(async () => {
  const ca = authority();
  for (const [file, text] of Object.entries({ ...ca.issue({ names: [HOST] }), ca: ca.cert, password: PASSWORD }))
    writeFileSync(path(file), text);
  cluster = await TestCluster.start({
    trustedProxies: HOST,
    clientAccess: 'enforce',
    adminPasswordFile: path('password'),
  });
  client = cluster.client({ credentials: { user: 'admin', password: PASSWORD }, logger: false });
  const permissions = [{ resource: 'Topic:*', actions: ['Pub', 'Sub'], sources: [HOST, '203.0.113.0/24'] }];
  await client.admin().users().create('shop', { password: PASSWORD, permissions });
  for (const topic of ['greetings', 'orders']) await client.admin().createTopic(topic);
  await client.jobs<{ name: string }>('greetings').work(({ data }) => `hello ${data.name}`);
  const port = await freeBasePort(HOST, 1);
  nginx = await NginxProcess.start(port, () =>
    siteIn(readFileSync(PAGE, 'utf8'), {
      ...Object.fromEntries(cluster.local.endpoints.map((url, at) => [`10.0.0.${at + 1}:7460`, new URL(url).host])),
      'listen 443': `listen ${HOST}:${port}`,
      '/etc/nginx/ledgermq.crt': path('cert'),
      '/etc/nginx/ledgermq.key': path('key'),
      $proxy_add_x_forwarded_for: '203.0.113.7',
    }),
  );
  ingress = `https://${HOST}:${port}/ledgermq`;
}, 120_000);

afterAll(async () => {
  await nginx?.stop();
  await cluster?.stop();
  rmSync(directory, { recursive: true });
});

const BODY = '{"name":"Zoë"}';
const FETCH = `const [url, login, body] = process.argv.slice(1);
  const headers = { authorization: 'Basic ' + btoa(login), prefer: 'wait=60' };
  console.log(await (await fetch(url, { method: 'POST', body, headers })).text());`;
const PYTHON = `import base64, sys, urllib.request
url, login, body = sys.argv[1:]
headers = {'Authorization': 'Basic ' + base64.b64encode(login.encode()).decode(), 'Prefer': 'wait=60'}
sys.stdout.buffer.write(urllib.request.urlopen(urllib.request.Request(url, body.encode(), headers)).read())`;
const PROGRAMS: Record<string, (url: string) => string[]> = {
  curl: (url) => ['curl', url, '--user', LOGIN, '--json', BODY, '-H', 'Prefer: wait=60'],
  fetch: (url) => [process.execPath, '--input-type=module', '-e', FETCH, url, LOGIN, BODY],
  Python: (url) => ['python3', '-X', 'utf8', '-c', PYTHON, url, LOGIN, BODY],
};

describe.each(['directly', 'behind nginx'])('%s', (way) => {
  test.each(Object.entries(PROGRAMS))(
    '%s gets the result of a job',
    async (_, command) => {
      const base = way === 'directly' ? `http://${HOST}:${portOf(cluster.local.endpoints[0] as string)}` : ingress;
      const [program = '', ...args] = command(`${base}/v1/queues/greetings/jobs`);
      const env = {
        PATH: process.env['PATH'],
        CURL_CA_BUNDLE: path('ca'),
        NODE_EXTRA_CA_CERTS: path('ca'),
        SSL_CERT_FILE: path('ca'),
      };
      const { stdout } = await promisify(execFile)(program, args, { env });
      expect(JSON.parse(stdout)).toMatchObject({ state: 'finished', result: 'hello Zoë' });
    },
    120_000,
  );
});

test('requests with keys store each job once while the leader and the answering broker are killed', async () => {
  const orders = client.jobs('orders');
  await orders.register();
  const ports = cluster.local.endpoints.map(portOf);
  const answered = new Map<string, string>();
  let [next, isOver] = [0, false];
  const send = async (): Promise<void> => {
    while (!isOver) {
      const number = next++;
      const key = `order ${number}`;
      for (let attempt = number; !answered.has(key); attempt++) {
        const options = { auth: LOGIN, body: key, headers: { 'idempotency-key': key } };
        const answer = await call(
          ports[attempt % ports.length] as number,
          'POST orders/jobs?dedupWindowMs=1h',
          options,
        ).catch((error) => {
          if (!/^E(CONN|PIPE)/.test(error.code)) throw error;
        });
        if (answer !== undefined) expect([200, 201, 503, 504]).toContain(answer.status);
        if (answer !== undefined && answer.status < 300) answered.set(key, answer.json.msgId);
        else await sleep(20);
      }
    }
  };
  const senders = Promise.all(Array.from({ length: 16 }, send));
  const hasProgress = (): Promise<unknown> => {
    const wanted = answered.size + 100;
    return Promise.race([senders, until('jobs are added', () => answered.size >= wanted, 120_000)]);
  };
  // Each broker answers a third of the requests.
  for (const offset of [0, 1, 0]) {
    await hasProgress();
    const victim = (((await cluster.local.waitLeader()) + offset - 1) % 3) + 1;
    await cluster.local.kill(victim);
    await hasProgress();
    await cluster.local.restart(victim);
  }
  isOver = true;
  await senders;

  const stored: [string, string][] = [];
  await using _worker = await orders.work((job) => void stored.push([job.text(), job.msgId]));
  await orders.idle({ timeoutMs: 120_000 });
  expect(stored).toHaveLength(answered.size);
  expect(new Map(stored)).toEqual(answered);
}, 600_000);
