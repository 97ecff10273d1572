import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { History } from '../../../src/archive/history.ts';
import { Archiver } from '../../../src/archive/upload/archiver.ts';
import { openArchive } from '../../../src/cli/input/archive-flags.ts';
import type { Ran } from '../../tools/support/cli/run.ts';
import { linesIn, SecureBroker } from './secure-broker.ts';

const SLOW = { timeout: 120_000 };
let broker: SecureBroker;
let copies = 0;

const failure = (pattern: RegExp): object => ({ exit: 1, stderr: expect.stringMatching(pattern) });
const revive = (topic: string, ...args: string[]): Promise<Ran> =>
  broker.cli(
    'archive',
    'replay',
    topic,
    '--from',
    broker.path('archive'),
    '--create',
    '--progress-file',
    broker.path('progress'),
    ...args,
  );

/** A copy of the archive, and the paths in it that match. */
function copy(pattern = /^$/): { readonly from: string; readonly paths: string[] } {
  const from = broker.path(`copy${++copies}`);
  cpSync(broker.path('archive'), from, { recursive: true });
  const names = readdirSync(from, { recursive: true, encoding: 'utf8' }).filter((name) => pattern.test(name));
  return { from, paths: names.sort().map((name) => join(from, name)) };
}

// The first segment has the orders 0 to 4, and the second has 5.
beforeAll(async () => {
  broker = await SecureBroker.start((directory) => {
    mkdirSync(join(directory, 'archive'));
    return { archiveUrl: join(directory, 'archive'), archiveKeyFile: 'none', archiveIntervalMs: 120_000 };
  });
  const producer = broker.client.producer({ compressType: 'none' });
  for (const topic of ['orders', 'filler']) await broker.client.admin().createTopic(topic, { queues: 1 });
  for (let n = 0; n < 6; n++) {
    await producer.send({ topic: 'orders', body: String(n) });
    if (n < 5) await producer.send({ topic: 'filler', body: new Uint8Array(4_000_000) });
    await broker.cli('archive', 'sync');
  }
  await vi.waitFor(async () => {
    await broker.cli('archive', 'sync');
    expect(copy(/state$/).paths).toHaveLength(1);
  }, SLOW);
}, SLOW.timeout);
afterAll(() => broker.stop());

test.for<[string, RegExp, string]>([
  ['chunk', /0{16}.\d.*_i/, '01235'],
  ['snapshot', /state$/, '012345'],
  ['status', /status\.json$/, '012345'],
  ['description', /history\.json$/, '012345'],
])('salvage reads past a damaged %s, names it and fails', SLOW, async ([, pattern, bodies]) => {
  const { from, paths } = copy(pattern);
  writeFileSync(paths.at(-1) as string, 'damaged');
  const { exit, stdout, stderr } = await broker.cli('log', 'salvage', from, '--topic', 'orders');
  expect([
    exit,
    linesIn(stdout)
      .map(({ body }) => body)
      .join(''),
  ]).toEqual([1, bodies]);
  expect(stderr).toContain(paths.at(-1));
});

test('status fails for a lost object', SLOW, async () => {
  const { from, paths } = copy(/_i\d/);
  expect((await broker.cli('archive', 'status', '--from', from)).exit).toBe(0);
  rmSync(paths[1] as string);
  expect(await broker.cli('archive', 'status', '--from', from)).toMatchObject(failure(/objects are missing/));
});

test("status waits for a leader's first check, and fails without it", SLOW, async () => {
  const unchecked = { history: '', lagMs: 0, lagBytes: 0, gaps: 0, error: '' };
  const progress = vi.spyOn(Archiver.prototype, 'progress').mockReturnValueOnce(unchecked);
  onTestFinished(() => progress.mockRestore());
  expect(await broker.cli('archive', 'status')).toMatchObject({
    exit: 0,
    stderr: expect.not.stringContaining('lost objects'),
  });
  progress.mockReturnValue(unchecked);
  expect(await broker.cli('archive', 'status')).toMatchObject(failure(/has not checked the archive/));
});

test('the empty folder of a pruned segment is no damage', SLOW, async () => {
  const { from, paths } = copy(/0{16}.\d.*_i/);
  for (const path of paths) rmSync(path);
  expect(readdirSync(dirname(paths[0] as string))).toEqual([]);
  expect(await broker.exported('orders', '--from', from)).toMatchObject([{ body: '5' }]);
  expect(await broker.cli('message', 'export', 'orders', '--from', from, '--since', '-1d')).toMatchObject(
    failure(/up to 5 messages/),
  );
});

test('an export says what the archive covers, and fails if that ends before --until', SLOW, async () => {
  const exporting = ['message', 'export', 'orders', '--from', copy().from];
  expect(await broker.cli(...exporting)).toMatchObject({
    exit: 0,
    stderr: expect.stringMatching(/group a covers \S+Z to \S+Z/),
  });
  expect(await broker.cli(...exporting, '--until', '+1h')).toMatchObject(failure(/ends at \S+Z, before --until/));
});

test('a broker group without an archive fails the commands that need it', SLOW, async () => {
  const { from } = copy();
  const [history] = (await History.find(await openArchive(from, {}, {}))) as [History];
  await history.addStatus({ ...((await history.status()) ?? expect.unreachable()), term: 99, groups: ['a', 'b'] }, 0);
  for (const command of [['status'], ['verify'], ['copy', '--to', `${from}-again`]])
    expect(await broker.cli('archive', ...command, '--from', from)).toMatchObject(
      failure(/groups b, which have no archive/),
    );
  expect(await broker.cli('log', 'inspect', from)).toMatchObject(failure(/group b is not in this archive/));
  expect(await broker.exported('orders', '--from', from)).toHaveLength(6);
});

test(
  'a topic that was deleted before its upload comes back with its retention, schedules and limits',
  SLOW,
  async () => {
    const [admin, topic] = [broker.client.admin(), 'jobs'];
    const file = {
      topics: [{ name: topic, queues: 1 }],
      retentions: [{ name: topic, retentionMs: '30d', maxBytes: '1GiB' }],
      backlogs: [{ topic, policy: 'drop' }],
      groupLimits: [{ group: 'mailer', topic, messages: 5, perMs: 2_000, fair: true }],
      keyLimits: [{ group: 'mailer', topic, orderingKey: 'gold', messages: 0 }],
      schedules: [
        { name: 'leap', topic, cron: '0 5 29 2 *', timeZone: 'Asia/Tokyo', message: { body: 'x', tag: 'T' } },
      ],
    };
    writeFileSync(broker.path('jobs.json'), JSON.stringify(file));
    expect((await broker.cli('definitions', 'apply', broker.path('jobs.json'))).exit).toBe(0);
    await admin.pauseSchedule(topic, 'leap');
    await broker.client.producer().send({ topic, body: 'x' });
    const before = (await broker.cli('definitions', 'export')).stdout;
    await admin.deleteTopic(topic);
    expect(await revive(topic)).toMatchObject({ exit: 0, stdout: expect.stringContaining('replayed 1 message of') });
    expect((await broker.cli('definitions', 'export')).stdout).toBe(before);
    expect(await admin.schedule(topic, 'leap')).toMatchObject({ state: 'paused' });
  },
);

test('a replay sends nothing from an older copy, or for a user who may not sync', SLOW, async () => {
  const [admin, topic] = [broker.client.admin(), 'mails'];
  await admin.createTopic(topic, { queues: 1 });
  await broker.cli('archive', 'sync');
  const { from } = copy();
  await admin.users().create('maker', {
    password: 'top secret',
    permissions: [{ resource: 'Topic:*', actions: ['Create', 'Update', 'Get'] }],
  });
  await broker.login('maker', 'maker', broker.path('password'));
  await broker.client.producer().send({ topic, body: 'late' });
  const again = (...args: string[]): Promise<Ran> => revive(topic, '--into', 'again', ...args);
  expect(await again('--context', 'maker')).toMatchObject(
    failure(/nothing was replayed:\n.*may be behind.*NO_PERMISSION/),
  );
  expect(await again('--from', from)).toMatchObject(failure(/nothing was replayed:\n.*older copy/));
  expect(await again()).toMatchObject({ exit: 0, stdout: expect.stringContaining('replayed 1 message of') });
});

test('a replay from an archive that cannot catch up sends nothing, unless --until accepts its end', SLOW, async () => {
  const refusing = vi.spyOn(History.prototype, 'putChunk').mockRejectedValue(new Error('quota exceeded'));
  onTestFinished(() => refusing.mockRestore());
  await broker.client.producer().send({ topic: 'orders', body: 'late' });
  await broker.client.admin().deleteTopic('orders');
  const refused = await revive('orders');
  expect(refused).toMatchObject(failure(/nothing was replayed:\n.*behind its cluster: quota exceeded/));
  expect(await broker.client.admin().topics(['orders'])).toEqual([]);
  const [, end = ''] = /ends at (\S+Z)/.exec(refused.stderr) ?? [];
  expect(await revive('orders', '--until', end)).toMatchObject({
    exit: 0,
    stdout: expect.stringContaining('replayed 6 messages'),
  });
});
