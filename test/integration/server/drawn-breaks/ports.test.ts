/**
 * Clients without a login break their connections to every TCP port, at drawn moments of a handshake, an upgrade or a
 * body. The servers are processes of their own, so that an error without a listener ends them as it would in production.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Prng } from '../../../sim/prng.ts';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';
import { breakConnection } from './breaking-client.ts';
import { grpc, http, peer, remoting, type Script } from './scripts.ts';

const MAIN = join(import.meta.dirname, '../../../../src/cli/main.ts');
const CONNECTIONS = 2_000;
const AT_ONCE = 10;
/** The idle time of RocketMQ's ports. */
const LONGEST_PORT_LIMIT_MS = 120_000;

/** By their distance from the client port. */
const BROKER_PORTS: readonly Script[] = [
  http(['GET /', 'POST /v1/queues/mails/jobs', 'GET /v1/queues/mails/jobs/1']),
  peer,
  http(['GET /metrics', 'GET /readyz', 'GET /ui/', 'POST /ui/api/login']),
  remoting,
  grpc,
];

function socketsOf(pid: number): Set<string> {
  const inodeOf = (descriptor: string): string[] => {
    try {
      return /^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/${pid}/fd/${descriptor}`))?.slice(1) ?? [];
    } catch {
      // It was closed after the listing.
      return [];
    }
  };
  return new Set(readdirSync(`/proc/${pid}/fd`).flatMap(inodeOf));
}

/**
 * @returns a function that lists the sockets which the processes have opened since this call, without those that
 * connect them with each other: the dashboard and the gateways are clients of the broker
 */
function watchSockets(pids: readonly number[]): () => string[] {
  const all = (): Set<string> => pids.map(socketsOf).reduce((one, other) => one.union(other));
  const before = all();
  return () => {
    const open = all();
    const table = readFileSync('/proc/net/tcp', 'utf8').trim().split('\n');
    const rows = table.map((row) => row.trim().split(/\s+/)).filter((row) => open.has(row[9] as string));
    const ends = new Set(rows.map(([, local, remote]) => `${local} ${remote}`));
    const inner = rows.filter(([, local, remote]) => ends.has(`${remote} ${local}`)).map((row) => row[9]);
    const kept = [...open.difference(before).difference(new Set(inner))];
    // A socket that was reset has no row.
    return kept.map((inode) => rows.find((row) => row[9] === inode)?.join(' ') ?? inode);
  };
}

async function startDashboard(endpoint: string) {
  const child = spawn(process.execPath, [MAIN, 'dashboard', '--json', '--port', '0', '--endpoint', endpoint]);
  onTestFinished(() => void child.kill('SIGKILL'));
  const [line] = await once(child.stdout, 'data');
  const { port, hash } = new URL(JSON.parse(line).url);
  const script = http(['GET /page.css', 'POST /ui/api/act'], `authorization: Bearer ${hash.replace('#token=', '')}`);
  return { child, port: Number(port), script };
}

const cases = seedsOr([1, 2]).flatMap((seed) => ['off', 'optional'].map((mode) => [seed, mode] as const));

test.each(cases)('seed %i: with TLS %s, broken connections end no process, and leave no socket', async (seed, mode) => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'ledgermq-breaks-'));
  const ca = authority();
  const keys = { tlsCertFile: join(directory.path, 'tls'), caFile: join(directory.path, 'ca') };
  writeFileSync(keys.tlsCertFile, Object.values(ca.issue({ names: ['127.0.0.1'] })).join(''));
  writeFileSync(keys.caFile, ca.cert);
  const tls = mode === 'off' ? {} : { ...keys, clientTls: mode, peerTls: mode, adminTls: mode };

  const cluster = await TestCluster.start({ ...tls, autoCreateTopics: 'on' }, { replicas: 1 });
  onTestFinished(() => cluster.stop());
  const broker = cluster.local.replica(1);
  const dashboard = await startDashboard(`ws://127.0.0.1:${cluster.local.basePort}`);
  const keptSockets = watchSockets([broker.pid as number, dashboard.child.pid as number]);

  const prng = new Prng(seed);
  const ports = [
    ...BROKER_PORTS.map((script, above) => ({ port: cluster.local.basePort + above, script, hasTls: mode !== 'off' })),
    { ...dashboard, hasTls: false },
  ];
  const sockets: Socket[] = [];
  onTestFinished(() => sockets.forEach((socket) => void socket.destroy()));
  const breakMany = async (own: Prng): Promise<void> => {
    for (let count = 0; count < CONNECTIONS / AT_ONCE; count++) {
      // The client port has the most paths, so it gets half of the connections.
      const { port, script, hasTls } = own.pick(own.chance(0.4) ? ports.slice(0, 1) : ports);
      sockets.push(await breakConnection(own.fork(), port, script(own), hasTls && own.chance(0.75)));
    }
  };
  const outcomes = await Promise.allSettled(Array.from({ length: AT_ONCE }, () => breakMany(prng.fork())));

  expect(
    outcomes.filter(({ status }) => status === 'rejected'),
    broker.logTail(),
  ).toEqual([]);
  // About one in 20,000 resets of TLS connections goes unnoticed. The time limit of its port then ends the socket.
  await expect.poll(keptSockets, { timeout: LONGEST_PORT_LIMIT_MS + 30_000 }).toEqual([]);
  expect(readFileSync(broker.logFile, 'utf8')).not.toMatch(/(dashboard|rocketmq gateway|http jobs) ended/);
  expect((await fetch(`http://127.0.0.1:${dashboard.port}/page.css`)).status).toBe(200);
  await cluster.client().jobs('mails').add('still served');
});
