import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  for (const topic of ['jobs', 'other']) await cluster.createTopic(topic);
}, 120_000);
afterAll(() => cluster.stop());

/** Words are separated by spaces; an underscore stands for a space within one. */
const schedule = (line: string): Promise<Ran> =>
  cluster.cli('schedule', ...line.split(' ').map((word) => word.replaceAll('_', ' ')));

test('set prints the next five times in the zone of the schedule', async () => {
  const { stdout } = await schedule(
    'set weekly --topic jobs --cron 30_2_*_*_sunday --time-zone America/Halifax --body go',
  );
  expect(stdout.match(/Sun \d{4}-\d\d-\d\d 0[23]:[03]0:00 -0[34]:00\n/g), stdout).toHaveLength(5);
  expect((await schedule('pause weekly')).stdout).toMatch(/state +paused/);
  await schedule('set weekly --topic other --every 1w');
  expect(await schedule('show weekly')).toMatchObject({ exit: 2, stderr: expect.stringContaining('give --topic') });
  expect((await schedule('list')).stdout).toMatch(
    /weekly +jobs +30 2 \* \* sunday \(America\/Halifax\) +paused.*\nweekly +other +every 7d +active/,
  );
  expect(JSON.parse((await schedule('resume weekly --topic jobs --json')).stdout)).toMatchObject({
    state: 'active',
    message: { body: 'go' },
  });
  for (const topic of ['jobs', 'other'])
    expect((await schedule(`remove weekly --topic ${topic}`)).stdout).toContain('removed');
  expect(await schedule('run weekly')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('SCHEDULE_NOT_FOUND'),
  });
});

test.each([
  ['', 'either --cron or --every'],
  [' --every 60', 'with its unit'],
  [' --every 1M', 'with its unit'],
  [' --cron 0_25_*_*_*', 'the hour is 25'],
  [' --cron @daily --time-zone CEST', 'Europe/Berlin'],
  [' --cron @daily --time-zone Asia/Tokyo --start-at 2031-03-01_08:00', '--start-at "2031-03-01 08:00" has no offset'],
  [' --end-at 2031-03-01 --cron @daily --time-zone Asia/Tokyo', '--end-at "2031-03-01" has no offset'],
  [' --cron @daily --priority 1', 'has no priorities'],
])('set%s is a usage error', async (flags, remedy) => {
  expect(await schedule(`set s --topic jobs${flags}`)).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining(remedy),
  });
});

test.each([
  ['UTC', '--cron @daily --start-at 2031-03-01_08:00', 0],
  ['America/Halifax', '--cron @daily --start-at 2031-03-01_08:00', 2],
  ['America/Halifax', '--every 1d --start-at 2031-03-01_08:00', 0],
  ['America/Halifax', '--cron @daily --time-zone Asia/Tokyo --start-at 2031-03-01_08:00+09:00', 0],
])('on a machine in %s, set %s exits with %i', async (zone, flags, exit) => {
  vi.stubEnv('TZ', zone);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await schedule(`set zoned --topic other ${flags}`)).toMatchObject({ exit });
  await schedule('remove zoned --topic other');
});

test('drain moves a schedule, and the stopped replica shows its message', async () => {
  const { brokerName: source } = await cluster.json(
    'schedule',
    'set',
    'far',
    '--topic',
    'jobs',
    '--every',
    '1d',
    '--start-at',
    '+30d',
  );
  expect((await cluster.cli('cluster', 'drain', source as string)).stdout).toContain('1 schedule moved');
  const { brokerName } = await cluster.json('schedule', 'run', 'far');
  expect(brokerName).not.toBe(source);
  const queue = { topic: 'jobs', brokerName: brokerName as string, queueId: 0 };
  const admin = cluster.client().admin();
  const { msgId } = await vi.waitFor(() => admin.message({ ...queue, offset: 0 }), { timeout: 30_000 });
  expect((await cluster.cli('message', 'get', msgId)).stdout).toMatch(/schedule +far, due/);
  const replica = cluster.local.replica(1, queue.brokerName);
  await replica.end('SIGTERM', 60_000);
  const { stdout, stderr } = await cli(['message', 'export', 'jobs', '--from', replica.dataDir]);
  expect(stdout, stderr).toContain(msgId);
  expect(stderr).toContain(`the topic is also in ${source}`);
  expect(JSON.parse(stdout)).toMatchObject({ schedule: { name: 'far', isExtra: true } });
});
