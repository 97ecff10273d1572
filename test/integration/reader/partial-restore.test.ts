import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { offlineState } from '../../../src/reader/offline-state.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';

const LONG = { timeout: 60_000 };
const DEFINITIONS = JSON.stringify({ topics: [{ name: 'mails', queues: 1 }] });
const directory = mkdtempSync(join(tmpdir(), 'ledgermq-partial-'));

function archiveIn(name: string) {
  mkdirSync(join(directory, name));
  return { archiveUrl: join(directory, name), archiveKeyFile: 'none' };
}

const run = ({ endpoint }: OneBroker, command: string, input = '') =>
  cli(command.split(' '), { LEDGERMQ_ENDPOINT: endpoint }, input);

async function succeeds(running: Promise<Ran>): Promise<Ran> {
  const ran = await running;
  expect(ran.exit, ran.stdout + ran.stderr).toBe(0);
  return ran;
}

/** Restores the broker group a. */
function restore(clusterId: string, ...args: string[]): Promise<Ran> {
  const places = [
    '--from',
    join(directory, 'archive'),
    '--data-dir',
    join(directory, clusterId),
    '--archive-key-file',
    'none',
  ];
  return succeeds(cli(['archive', 'restore', '--cluster-id', clusterId, '--broker-name', 'a', ...places, ...args]));
}

async function startRestored(clusterId: string, archive?: ReturnType<typeof archiveIn>): Promise<OneBroker> {
  const port = await freeBasePort('127.0.0.1', 1);
  await restore(clusterId, '--port', `${port}`, ...(archive ? ['--archive-url', archive.archiveUrl] : []));
  return await OneBroker.start(() => ({
    clusterId,
    brokerName: 'a',
    port,
    dataDir: join(directory, clusterId),
    ...archive,
  }));
}

beforeAll(async () => {
  const settings = { clusterId: 'original', ...archiveIn('archive') };
  await using a = await OneBroker.start(() => ({ ...settings, brokerName: 'a' }));
  await using b = await OneBroker.start(() => ({ ...settings, brokerName: 'b', seeds: `127.0.0.1:${a.port}` }));
  await succeeds(run(b, 'topic create mails --group b --queues 1'));
  await vi.waitUntil(() => a.server.stateMachine?.foreignTopics.size === 1, LONG);
  await succeeds(run(a, 'topic create wide'));
  expect(a.server.stateMachine?.topics.named('wide')?.placement).toHaveLength(2);
  await succeeds(run(a, 'archive sync'));
}, 120_000);

afterAll(() => rmSync(directory, { recursive: true, force: true }));

test('a drill of one broker group does not expect the other', LONG, async () => {
  await using drill = await startRestored('drill');
  for (const command of ['cluster resume', 'cluster status', 'verify', 'topic list', 'group list'])
    await succeeds(run(drill, command));
  await succeeds(run(drill, 'definitions apply -', DEFINITIONS));
  await succeeds(run(drill, 'send mails --body new'));
  // It may be a real restore whose bucket does not exist yet.
  expect(drill.server.stateMachine?.shift.current).toBeGreaterThan(0);

  const copy = offlineState('a');
  copy.restore(drill.server.stateMachine?.snapshot() ?? expect.unreachable());
  expect(copy.archive.isDrill).toBe(true);
  await drill.server.broker?.archive.commit({ type: 'historyBegin', id: 1 });
  expect((await run(drill, 'topic list')).exit).not.toBe(0);
});

test('a real restore of one broker group does not create the topics of the other again', LONG, async () => {
  await using real = await startRestored('real', archiveIn('later'));
  expect((await run(real, 'definitions apply -', DEFINITIONS)).exit).not.toBe(0);
  expect((await run(real, 'topic create mails')).stderr).toContain('cluster remove b --force');
});

test('a restore with --replace says that deleted topics stay deleted', LONG, async () => {
  const laterMs = Date.now() + 3_600_000;
  using _now = vi.spyOn(Date, 'now').mockReturnValue(laterMs);
  expect((await restore('original', '--replace')).stderr).toMatch(/is deleted here, too.*archive replay/);
});
