import { readFileSync } from 'node:fs';
import { expect } from 'vitest';
import type { MessagePage, MessagesPage } from '../../../../src/dashboard/api/messages.ts';
import { ROOT } from '../tools.ts';
import { runbook } from './runbook.ts';
import { type Shell, until, type Variables } from './shell.ts';
import type { Site } from './site.ts';

const LEDGERMQ = 'npm run -s ledgermq --';
const INGRESS_HOST = process.env['LEDGERMQ_TEST_INGRESS_HOST'];

const onFreePort = (portForward: string): string => portForward.replace(/ 7460$/, ' :7460');
const portOf = (portForward: Shell): Promise<string> => portForward.printed(/Forwarding from 127\.0\.0\.1:(\d+) /);

/** The variables that the manual exports, after it has fetched the password. */
const adminOf = (site: Site): Variables => ({
  LEDGERMQ_USER: 'admin',
  LEDGERMQ_PASSWORD_FILE: site.path('admin.password'),
});

/** Sends a message with RocketMQ's client for Node.js, and prints its id. */
const ROCKETMQ_SENDER = `
  import { Producer } from 'rocketmq-client-nodejs';
  const { ENDPOINT: endpoints, PASSWORD: accessSecret } = process.env;
  const sessionCredentials = { accessKey: 'billing', accessSecret };
  const producer = new Producer({ endpoints, namespace: '', sslEnabled: true, sessionCredentials, requestTimeout: 60_000 });
  await producer.startup();
  console.log((await producer.send({ topic: 'orders', body: Buffer.from('from RocketMQ') })).messageId);
  await producer.shutdown();`;

/** Checks that commands on this machine reach every replica, and that messages pass in both directions. */
async function expectServes(site: Site, topic: string, address: Variables): Promise<void> {
  const variables = { ...adminOf(site), ...address };
  // The first attempts may come before kube-proxy or the ingress controller knows the address.
  await until(`all replicas to answer through ${address['LEDGERMQ_ENDPOINT']}`, async () => {
    const { replicas } = JSON.parse(await site.run(`${LEDGERMQ} raft status --group a --json`, variables)) as {
      replicas: { reachable: boolean }[];
    };
    return replicas.every(({ reachable }) => reachable);
  });
  const script = `
    ${LEDGERMQ} topic create ${topic} --queues 1 >&2
    printf 'one\\ntwo\\n' | ${LEDGERMQ} send ${topic} --order-key k >&2
    ${LEDGERMQ} consume ${topic} --group ${topic} --from first --max 2`;
  expect(await site.run(script, variables)).toBe('one\ntwo\n');
}

/** The test's own process is outside of the cluster: it cannot resolve the names that brokers advertise. */
export function clientsOutside(site: Site): void {
  site.scenario('a message is sent through a forwarded port, and seen on the dashboard', async () => {
    const block = runbook('kubernetes.md', 'A first cluster');
    using portForward = site.start(onFreePort(block(1)));
    const variables = { LEDGERMQ_ENDPOINT: `ws://127.0.0.1:${await portOf(portForward)}` };
    await site.run(block(2), variables);
    using dashboard = site.start(`${block(3)} --port 0`, { ...variables, ...adminOf(site) });
    const { origin, hash } = new URL(await dashboard.printed(/Open (\S+)\n/));
    const headers = { authorization: `Bearer ${hash.replace('#token=', '')}` };
    const page = async <Page>(path: string): Promise<Page> =>
      (await fetch(`${origin}/ui/api/${path}`, { headers })).json() as Page;
    let id: string | undefined;
    await until('the message on the dashboard', async () => {
      id = (await page<MessagesPage>('messages?topic=greetings')).rows[0]?.msgId;
      return id !== undefined;
    });
    expect(await page<MessagePage>(`message?id=${id}`)).toMatchObject({ content: { text: 'hello' } });
  });

  if (INGRESS_HOST === undefined) return;

  site.scenario('clients use a node port', async () => {
    const port = /\d+$/.exec(await site.run(runbook('kubernetes.md', 'A node port or a load balancer')(0)))?.[0];
    const node = await site.kubectl("get pod ledgermq-a-0 -o 'jsonpath={.status.hostIP}'");
    await expectServes(site, 'node-port', { LEDGERMQ_ENDPOINT: `ws://${node}:${port}` });
  });

  site.scenario('clients use an ingress with TLS and a path', async () => {
    await site.run(`
      openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ingress -keyout mq.key -out mq.crt \\
        -addext subjectAltName=DNS:${INGRESS_HOST} -addext keyUsage=critical,keyCertSign,digitalSignature
      kubectl -n ledgermq create secret tls mq-tls --cert mq.crt --key mq.key`);
    await site.run(runbook('kubernetes.md', 'An ingress')(0).replace('mq.example.com', INGRESS_HOST));
    await expectServes(site, 'ingress', {
      LEDGERMQ_ENDPOINT: `wss://${INGRESS_HOST}/ledgermq`,
      LEDGERMQ_CA_FILE: site.path('mq.crt'),
    });
  });
}

/** For a release with TLS, and with the user `shop`. */
export function otherClients(site: Site): void {
  const block = runbook('kubernetes.md', "RocketMQ's clients and HTTP");

  site.scenario('a job is added over HTTP with a login', async () => {
    using portForward = site.start('kubectl -n ledgermq port-forward service/ledgermq :7460');
    const address = `localhost:${await portOf(portForward)}`;
    expect(await site.run(block(0).replace('localhost:7460', address))).toContain('"msgId"');
  });

  site.scenario("RocketMQ's client sends with a login", async () => {
    await site.run(block(1));
    using portForward = site.start('kubectl -n ledgermq port-forward service/ledgermq :7464');
    const sent = await site.run(`cd '${ROOT}'; node --input-type=module --eval "$SENDER"`, {
      SENDER: ROCKETMQ_SENDER,
      ENDPOINT: `localhost:${await portOf(portForward)}`,
      PASSWORD: readFileSync(site.path('billing.password'), 'utf8').trim(),
      GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: site.path('ca.crt'),
    });
    expect(sent).toMatch(/^[0-9A-F]{32,}$/m);
  });
}

export function secureClientOutside(site: Site): void {
  site.scenario('a client logs in with TLS through a forwarded port', async () => {
    const block = runbook('kubernetes.md', 'Port forwarding');
    using portForward = site.start(onFreePort(block(0)));
    const address = `localhost:${await portOf(portForward)}`;
    await until('the leaders of all groups', () =>
      site.run(block(1).replace('localhost:7460', address)).then(() => true),
    );
    await expectServes(site, 'secure', {
      LEDGERMQ_ENDPOINT: `wss://${address}`,
      LEDGERMQ_CA_FILE: site.path('ledgermq-ca.crt'),
    });
  });
}
