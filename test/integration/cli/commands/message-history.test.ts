import { expect, onTestFinished, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

function sendMail(): never {
  throw new Error('status 503\u001b[2J\n2027-01-01T00:00:00.000Z  finished');
}

test('an operator finds the worker, the lines and the stack of a failure by the id alone', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const mails = broker.client.jobs('mails', { group: 'senders' });
  await mails.create();
  const { msgId } = await mails.add('ann', { dedupKey: 'ann' });
  await mails.work(
    (job) => {
      job.log('mailing\r\nann\u009b');
      sendMail();
    },
    { maxAttempts: 1, onError: () => {} },
  );
  await mails.idle();

  const { stdout } = await broker.cli('message', 'history', msgId);
  const lines = stdout.trimEnd().split('\n');
  expect(lines.filter((line) => !line.startsWith(' ')).map((line) => line.replace(/^\S+Z {2}/, ''))).toEqual([
    'added',
    expect.stringMatching(/^attempt 1 started {2}on \S+$/),
    'log  mailing\\r',
    expect.stringMatching(/^attempt 1 failed for good {2}after .* became a dead letter$/),
  ]);
  expect(stdout).toMatch(/^ {4}Error: status 503\\x1b.*^ +at sendMail /ms);
  expect(stdout.replaceAll('\n', '')).not.toMatch(/\p{Cc}/u);

  const asJson = await broker.cli('message', 'history', '--dedup-key', 'ann', '--topic', 'mails', '--json');
  expect(JSON.parse(asJson.stdout)).toEqual(await mails.history(msgId));
  expect(await broker.cli('message', 'history', '0'.repeat(32), '--topic', 'mails')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('MESSAGE_NOT_FOUND'),
  });
});
