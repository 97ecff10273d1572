import { writeFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

const PLACE = { group: 'hooks', topic: 'hooks' };

async function withQueue(): Promise<SecureBroker> {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  await broker.client.jobs('hooks').create({ queues: 1 });
  return broker;
}

test('an operator pauses one key, sees it as the cause of the lag, lets two jobs go next, and resumes it', async () => {
  const broker = await withQueue();
  const hooks = broker.client.jobs('hooks');
  const group = (command: string, ...flags: string[]) => broker.cli('group', command, 'hooks', ...flags);
  const ofKey = ['--ordering-key', 'unpaid'];
  expect((await group('pause', ...ofKey)).stderr).toContain('only a fair queue');
  await group('fair');
  await group('fair', ...ofKey, '--key-concurrency', '1', '--key-rate', 'none');
  expect((await group('pause', ...ofKey)).stdout).toMatch(/key "unpaid" on hooks +paused, any rate, 1 at once/);
  for (const flags of [
    [...ofKey, '--for', '1m'],
    ['--ordering-key', ''],
    ['--topic', 'hooks'],
  ])
    expect(await group('pause', ...flags)).toMatchObject({ exit: 2 });

  const [, late] = await hooks.addMany(['old', 'late'].map((body) => ({ body, orderingKey: 'unpaid' })));
  expect((await broker.cli('message', 'run', late?.msgId as string)).stdout).toBe(
    'due now, but it waits until its paused ordering key is resumed\n',
  );
  await broker.cli('send', 'hooks', '--body', 'new', '--order-key', 'unpaid', '--run-now');
  const ran: string[] = [];
  await hooks.work((job) => void ran.push(job.text()));
  await expect
    .poll(async () => (await group('explain')).stdout, { timeout: 30_000 })
    .toContain('The key "unpaid" is paused, with 3 unfinished jobs.');
  expect((await group('explain')).stdout).toContain('key "unpaid" on hooks paused');

  expect((await group('resume', '--ordering-key', 'UNPAID')).stderr).toContain(
    'the key "UNPAID" was not paused; keys are exact, and the paused ones are "unpaid"',
  );
  expect((await group('pause', '--ordering-key', 'Unpaid')).stderr).toContain(
    'the key "Unpaid" is paused, and has no unfinished jobs; keys are exact, so this does not concern the key "unpaid"',
  );

  expect((await group('resume', ...ofKey)).stderr).toContain('the key "unpaid" is resumed');
  await hooks.idle();
  expect(ran).toEqual(['late', 'new', 'old']);
}, 60_000);

test('definitions set the limits of keys, and leave their pauses alone', async () => {
  const broker = await withQueue();
  const file = broker.path('limits.json');
  const definitions = (content: object, ...args: string[]) => {
    writeFileSync(file, JSON.stringify(content));
    return broker.cli('definitions', ...args, file);
  };
  const keyLimits = [{ ...PLACE, orderingKey: 'gold', concurrency: 0, messages: 10, perMs: 60_000 }];
  const fair = (concurrency: number) => ({ groupLimits: [{ ...PLACE, perKey: { concurrency } }], keyLimits });
  expect((await definitions({ keyLimits }, 'apply')).stderr).toContain('is not fair');

  expect(await definitions(fair(2), 'apply')).toMatchObject({ exit: 0 });
  await broker.client.jobs('hooks').pause({ orderingKey: 'gold' });
  expect(await definitions(fair(3), 'apply')).toMatchObject({ exit: 0 });
  expect(await definitions(fair(3), 'diff')).toMatchObject({ exit: 0 });
  expect(JSON.parse((await broker.cli('definitions', 'export', '--only', 'keyLimits')).stdout)).toEqual({ keyLimits });

  await definitions({ keyLimits: [] }, 'apply', '--prune');
  const { groups } = await broker.client.admin().groupControls('hooks');
  expect(groups[0]?.limits[0]?.keys).toEqual([{ orderingKey: 'gold', isPaused: true }]);
}, 60_000);
