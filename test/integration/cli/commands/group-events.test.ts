import { expect, onTestFinished, test } from 'vitest';
import { NonRetryableError } from '../../../../src/index.ts';
import { SecureBroker } from '../../reader/secure-broker.ts';

test('an operator sees the latest events, one in a line, and follows the further ones', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  await broker.cli('topic', 'create', 'mails', '--workers');
  const events = (...flags: string[]) => broker.cli('group', 'events', 'mails', ...flags);
  expect(await events()).toMatchObject({ exit: 0, stdout: '', stderr: expect.stringContaining('found no event') });

  const mails = broker.client.jobs('mails');
  const { msgId } = await mails.add('bad', { tag: 'welcome' });
  await mails.work(
    (job) => {
      job.log('one\n\u001b[2Jtwo');
      if (job.text() === 'bad') throw new NonRetryableError('no such \u009b2J address');
    },
    { onError: () => {} },
  );
  await mails.idle();

  const { stdout } = await events('--types', 'log,Dead-Letter');
  expect(stdout.trimEnd().split('\n')).toEqual([
    expect.stringMatching(`Z  ${msgId}  log +tag welcome, attempt 1: one\\\\n\\\\x1b\\[2Jtwo$`),
    expect.stringMatching(`Z  ${msgId}  deadLetter  .*no such \\\\x9b2J address$`),
  ]);
  expect(JSON.parse((await events('--json', '--limit', '1')).stdout)).toMatchObject({ type: 'deadLetter', msgId });
  expect(await events('--types', 'added')).toMatchObject({ exit: 2 });
  expect(await broker.cli('group', 'events', 'mistyped', '--topic', 'mails')).toMatchObject({ exit: 1 });

  // The command listens for Ctrl-C once it has its cursor.
  const others = process.listeners('SIGINT');
  const following = events('--follow', '--json', '--types', 'deadLetter,finished');
  const ownListener = () => process.listeners('SIGINT').find((each) => !others.includes(each));
  await expect.poll(ownListener).toBeDefined();
  const later = await mails.add('good');
  await mails.idle();
  await events();
  ownListener()?.('SIGINT');

  const followed = await following;
  const lines = followed.stdout.trimEnd().split('\n');
  expect(followed.exit).toBe(0);
  expect(lines.map((line) => JSON.parse(line).msgId)).toEqual([msgId, later.msgId]);
});
