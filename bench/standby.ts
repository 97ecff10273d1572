/**
 * Measures a standby: how long a promotion keeps a sender waiting, what a forced one loses, the processor time of its
 * replicas, and the requests to the store.
 *
 * usage: node bench/standby.ts [--gib 1] [--replicas 3] [--rounds 3] [--dir DIR]
 *
 * Both sites run on this machine. The archive is a directory, unless LEDGERMQ_ARCHIVE_URL is set. Requests are counted
 * only with LEDGERMQ_ARCHIVE_ENDPOINT, which must be an http:// address.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../src/index.ts';
import { SHIFT_STEP } from '../src/protocol/offset-fields.ts';

type Name = 'east' | 'west';

const PROGRAM = join(import.meta.dirname, '../src/cli/main.ts');
const SENDS_PER_SECOND = 100;
const WINDOW_MS = 60_000;
const PATIENCE_MS = 3_600_000;
/** Of Linux, for the times in /proc. */
const TICK_MS = 10;

const { values } = parseArgs({
  options: {
    gib: { type: 'string', default: '1' },
    replicas: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '3' },
    dir: { type: 'string', default: tmpdir() },
  },
});
const dir = mkdtempSync(join(values.dir, 'ledgermq-standby-'));
const sites = new Map<Name, LocalCluster>();
/** By site and kind. */
const requests = new Map<string, number>();
const otherOf = (name: Name): Name => (name === 'east' ? 'west' : 'east');
const report = (fields: object): void => console.log(JSON.stringify(fields));

process.env['LEDGERMQ_ARCHIVE_KEY_FILE'] ??= 'none';
process.env['LEDGERMQ_ARCHIVE_INTERVAL_MS'] ??= '1000';
process.env['LEDGERMQ_ARCHIVE_URL'] ??= mkdirSync(join(dir, 'archive'), { recursive: true });

/** @returns the address of a proxy that counts a site's requests */
async function countingProxy(name: Name, target: string): Promise<string> {
  const proxy = createServer((incoming, answer) => {
    const { method, headers, url = '' } = incoming;
    const key = `${name} ${url.includes('list-type=') ? 'LIST' : method}`;
    requests.set(key, (requests.get(key) ?? 0) + 1);
    const passed = request(`${target}${url}`, { method, headers }, (got) =>
      got.pipe(answer.writeHead(got.statusCode ?? 502, got.headers)),
    );
    incoming.pipe(passed.on('error', () => answer.destroy()));
  });
  await once(proxy.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

async function start(name: Name, isPaired = true): Promise<LocalCluster> {
  const endpoint = process.env['LEDGERMQ_ARCHIVE_ENDPOINT'];
  const settings = {
    ...(isPaired && { standbyOf: otherOf(name) }),
    ...(endpoint && { archiveEndpoint: await countingProxy(name, endpoint) }),
  };
  const place = { dir: join(dir, name), clusterId: name, basePort: sites.get(name)?.basePort ?? 0 };
  const cluster = await LocalCluster.start({
    ...place,
    replicas: Number(values.replicas),
    settings,
    readyTimeoutMs: PATIENCE_MS,
  });
  sites.set(name, cluster);
  return cluster;
}

function standby(name: Name, ...args: string[]): Promise<unknown> {
  return promisify(execFile)(process.execPath, [
    PROGRAM,
    'standby',
    ...args,
    '--cluster-id',
    name,
    '--standby-of',
    otherOf(name),
  ]);
}

async function untilFollowing(name: Name): Promise<void> {
  while (await standby(name, 'status').then(() => false, Boolean)) await sleep(1_000);
}

/** The archive compresses these bodies well, and the log does not. */
async function fill(client: LedgerClient, sizeBytes: number): Promise<void> {
  await using producer = client.producer({ compressType: 'none' });
  const body = new Uint8Array(16 * 1024);
  let leftBytes = sizeBytes;
  const send = async (): Promise<void> => {
    for (leftBytes -= body.length; leftBytes > 0; leftBytes -= body.length)
      await producer.send({ topic: 'filler', body });
  };
  await Promise.all(Array.from({ length: 256 }, send));
}

/** Sends to one queue at a steady rate, one at a time. */
class Sender {
  isOn = true;
  isEnded = false;
  readonly confirmed: { readonly offset: number; readonly atMs: number }[] = [];

  async run(client: LedgerClient): Promise<void> {
    await using producer = client.producer({ deliveryTimeoutMs: PATIENCE_MS });
    while (!this.isEnded) {
      const pause = sleep(1_000 / SENDS_PER_SECOND);
      if (this.isOn)
        this.confirmed.push({
          offset: (await producer.send({ topic: 'probe', body: 'x'.repeat(200) })).offset ?? 0,
          atMs: performance.now(),
        });
      await pause;
    }
  }
}

async function measureWindow(load: string): Promise<void> {
  const cpuMs = (name: Name): number[] =>
    (sites.get(name)?.pids ?? []).map((pid) => {
      const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
      return TICK_MS * (Number(fields[11]) + Number(fields[12]));
    });
  const names = ['east', 'west'] as const;
  const before = names.map(cpuMs);
  requests.clear();
  await sleep(WINDOW_MS);
  const percents = names.map((name, site) => [
    name,
    cpuMs(name).map((ms, at) => (100 * (ms - (before[site]?.[at] ?? 0))) / WINDOW_MS),
  ]);
  const perDay = [...requests].map(([key, count]) => [key, Math.round((count * 86_400_000) / WINDOW_MS)]);
  report({ load, cpuPercent: Object.fromEntries(percents), requestsPerDay: Object.fromEntries(perDay) });
}

async function measurePromotion(to: Name, isForced: boolean, sender: Sender): Promise<void> {
  const from = otherOf(to);
  await untilFollowing(to);
  await sleep(3_000 + 1_000 * Math.random());
  if (isForced) await sites.get(from)?.kill();
  const commandMs = performance.now();
  await standby(to, 'promote', ...(isForced ? ['--force'] : []));
  await sleep(3_000);
  while ((sender.confirmed.at(-1)?.atMs ?? 0) < performance.now() - 1_000) await sleep(100);
  // The promotion is the longest pause between two confirmations.
  const since = sender.confirmed.slice(sender.confirmed.findLastIndex(({ atMs }) => atMs < commandMs));
  const pauses = since.slice(1).map((next, at) => ({ next, pauseMs: next.atMs - (since[at]?.atMs ?? 0) }));
  const { next, pauseMs } = pauses.reduce((a, b) => (b.pauseMs > a.pauseMs ? b : a));
  // A forced promotion shifts the offsets.
  const lost = sender.confirmed.filter(
    ({ offset, atMs }) => atMs < next.atMs && offset % SHIFT_STEP >= next.offset % SHIFT_STEP,
  );
  const lostMs = Math.round((lost.at(-1)?.atMs ?? 0) - (lost[0]?.atMs ?? 0));
  report({
    isForced,
    firstSendMs: Math.round(next.atMs - commandMs),
    pauseMs: Math.round(pauseMs),
    lostSends: lost.length,
    lostMs,
  });
  sender.confirmed.length = 0;
  if (isForced) await start(from);
  await standby(from, 'rejoin', '--timeout', String(PATIENCE_MS / 1_000));
}

try {
  await (await start('east', false)).stop();
  const endpoints = [...(await start('east')).endpoints, ...(await start('west')).endpoints];
  await using client = new LedgerClient({ endpoints, logger: false });
  for (const topic of ['filler', 'probe']) await client.admin().createTopic(topic, { queues: 1 });
  await fill(client, Number(values.gib) * 2 ** 30);
  const sender = new Sender();
  const sending = sender.run(client);
  await untilFollowing('west');
  await sleep(15_000);
  await measureWindow(`${SENDS_PER_SECOND} sends a second`);
  sender.isOn = false;
  await measureWindow('idle');
  sender.isOn = true;
  for (let round = 0; round < Number(values.rounds); round++) {
    await measurePromotion('west', true, sender);
    await measurePromotion('east', false, sender);
  }
  const { startPosition, endPosition } = (await sites.get('east')?.replica(1).status()) ?? {};
  report({ logGiB: (Number(endPosition) - Number(startPosition)) / 2 ** 30, replicas: Number(values.replicas) });
  sender.isEnded = true;
  await sending;
} finally {
  await Promise.all([...sites.values()].map((site) => site.kill()));
  rmSync(dir, { recursive: true });
}
