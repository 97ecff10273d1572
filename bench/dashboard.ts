/**
 * The dashboard of a large cluster: three replicas with many topics of 8 queues, and a consumer group for each, all of
 * them behind. Says how soon Chromium shows the first rows, how long the longest turn of a replica's event loop is, and
 * the load while no page is open.
 *
 *   npm run build && node bench/dashboard.ts [--topics 2000] [--program dist/cli/main.js]
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { type Browser, chromium, type Page } from 'playwright-core';
import { AdminSession } from '../src/cli/connection/admin-session.ts';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../src/index.ts';
import { HISTORY_STEP_MS } from '../src/protocol/operations/history.ts';
import { Op } from '../src/protocol/operations.ts';
import type { Measure, Period } from './turn-probe.ts';

const { values } = parseArgs({
  options: {
    topics: { type: 'string', default: '2000' },
    // The built program, as in the package. From the sources, the first request also compiles and bundles the page.
    program: { type: 'string', default: join(import.meta.dirname, '..', 'dist', 'cli', 'main.js') },
  },
});
const QUEUES = 8;
const AT_ONCE = 32;
const PAGES = ['groups', 'topics', ''] as const;
/** Runs in the page: the time from the navigation to the frame with the first row. */
const NOTE_ROWS = `window.firstRowsMs = new Promise((resolve) => {
  const look = () => document.querySelector('main tbody tr') && requestAnimationFrame(() => resolve(performance.now()));
  new MutationObserver(look).observe(document, { childList: true, subtree: true });
})`;

const dir = mkdtempSync(join(tmpdir(), 'ledgermq-dashboard-'));
process.env['PROBE_DIR'] = dir;
process.env['NODE_OPTIONS'] = `--import ${new URL('turn-probe.ts', import.meta.url)}`;
const cluster = await LocalCluster.start({ dir, basePort: 0 });
const print = (figures: object): void =>
  console.log(JSON.stringify(figures, (_, value) => (typeof value === 'number' ? Math.round(value * 10) / 10 : value)));

async function fill(): Promise<void> {
  await using client = new LedgerClient({ endpoints: cluster.endpoints });
  using session = await AdminSession.connect(cluster.brokers);
  const producer = client.producer();
  const inLanes = async (work: (topic: string, number: number) => Promise<unknown>): Promise<void> => {
    const numbers = Array.from({ length: Number(values.topics) }).keys();
    const lane = async (): Promise<void> => {
      for (const number of numbers) await work(`topic-${number}`, number);
    };
    await Promise.all(Array.from({ length: AT_ONCE }, lane));
  };
  await inLanes((topic) => client.admin().createTopic(topic, { queues: QUEUES }));
  await inLanes(async (topic, number) => {
    const group = `group-${number}`;
    await Promise.all(
      Array.from({ length: QUEUES }, (_, queueId) =>
        session.leader(Op.groupResetOffset, { group, topic, queueId, offset: 0 }),
      ),
    );
    await producer.send({ topic, body: 'waits' });
  });
}

/** Prints the figures of each replica for the time of `work`. */
async function period(name: string, measure: Measure, work: () => Promise<unknown>): Promise<void> {
  const sockets = cluster.pids.map((pid) => connect(join(dir, String(pid))));
  for (const socket of sockets) socket.write(measure);
  await work();
  const periods = (await Promise.all(sockets.map((socket) => json(socket.end())))) as Period[];
  const of = (field: keyof Period): number[] => periods.map((each) => each[field]);
  print({
    period: name,
    cpuPercent: of('cpuPercent'),
    ...(measure === 'turns' ? { longestMs: of('longestMs'), longestCpuMs: of('longestCpuMs') } : {}),
  });
}

/** Opens a page in a tab with an empty cache, and prints the time until it has rows. */
async function open(browser: Browser, replicaId: number, path: string, visit: string): Promise<Page> {
  const page = await browser.newPage();
  await page.addInitScript(NOTE_ROWS);
  await page.goto(`${cluster.replica(replicaId).adminUrl}/#/${path}`, { waitUntil: 'commit' });
  print({ page: path || 'overview', visit, replicaId, firstRowsMs: await page.evaluate('window.firstRowsMs') });
  return page;
}

async function look(): Promise<void> {
  await using browser = await chromium.launch({
    executablePath: process.env['CHROMIUM'] ?? '/usr/bin/chromium',
    args: ['--no-sandbox', '--disable-gpu'],
  });
  // The first tab of a browser starts its processes and loads its fonts.
  await (await browser.newPage()).goto(`${cluster.replica(1).adminUrl}/livez`);
  await period('first visits', 'turns', async () => {
    for (const [at, path] of PAGES.entries()) {
      const page = await open(browser, at + 1, path, 'starts the thread');
      await sleep(3_000);
      await page.close();
    }
  });
  // What the dashboards have read is out of date after this time.
  await period('pages closed', 'load', () => sleep(2 * HISTORY_STEP_MS));
  await period('three pages open', 'turns', async () => {
    for (const [at, path] of PAGES.entries()) {
      await open(browser, at + 1, path, 'later');
      await sleep(2_000);
    }
    await sleep(HISTORY_STEP_MS);
  });
}

try {
  for (const replica of cluster.replicas) {
    replica.program = resolve(values.program);
    await cluster.stopReplica(replica.replicaId);
    await cluster.restart(replica.replicaId);
  }
  await period('no topics', 'load', () => sleep(HISTORY_STEP_MS));
  await fill();
  print({ topics: Number(values.topics), leader: await cluster.waitLeader() });
  // Replicas note their history once in a step, and compile the code for it in the first.
  await period('no page opened yet', 'turns', () => sleep(HISTORY_STEP_MS));
  await period('no page opened yet', 'load', () => sleep(HISTORY_STEP_MS));
  await look();
} finally {
  await cluster.stop();
  rmSync(dir, { recursive: true, force: true });
}
