import { expect, onTestFinished, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

test('an operator lists finished jobs, sees their times, and runs one again', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const cli = (line: string) => broker.cli(...line.split(' '));
  await cli('topic create mails --workers');
  const mails = broker.client.jobs('mails');
  expect(await cli('group times mails')).toMatchObject({
    exit: 0,
    stdout: '',
    stderr: expect.stringContaining('no finished job'),
  });

  const { msgId } = await mails.add('hello', { tag: 'wel\u009bcome', dedupKey: 'ann' });
  const rerun = `message rerun ${msgId} --topic mails`;
  expect(await cli(rerun)).toMatchObject({ exit: 1, stderr: expect.stringContaining('still waits') });
  await mails.work(() => {});
  await mails.idle();

  const list = 'group jobs mails --state finished';
  expect((await cli(`${list} --key ann --since -1h`)).stdout).toMatch(
    new RegExp(`FINISHED +WAITED +RAN.*\n${msgId}.* hello`),
  );
  expect(await cli(`${list} --until now-1h`)).toMatchObject({ exit: 0, stdout: '' });
  for (const wrong of [
    'group jobs mails --state waiting --since -1h',
    'group jobs mails --since -1h',
    `${list} --since now --until -1h`,
  ])
    expect(await cli(wrong), wrong).toMatchObject({ exit: 2 });

  const { stdout } = await cli('group times mails');
  expect(stdout).toMatch(/1 job of mails, finished since .*\nTAG +JOBS +WAITED MEDIAN.*\nwel.*come +1 /);
  expect(stdout).not.toContain('\u009b');

  const again = JSON.parse((await cli('message rerun --dedup-key ann --topic mails --json')).stdout);
  expect((await mails.get(again.msgId))?.message.text()).toBe('hello');
  expect((await cli(rerun)).stdout).toMatch(/^added [0-9A-F]{32}: mails will run the job again\n$/);
  await mails.idle();
  expect(JSON.parse((await cli('group times mails --json')).stdout)).toMatchObject({ tags: [{ jobs: 3 }], failed: [] });
}, 60_000);
