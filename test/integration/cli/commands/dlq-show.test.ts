import { expect, onTestFinished, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

test('`dlq show` indents the further lines of a reason, and escapes their control characters', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const hooks = broker.client.jobs('hooks');
  await hooks.create();
  const { msgId } = await hooks.add('one');
  const text = 'Traceback:\r\n  File "a.py"\n\nattempts    9\u001b[2J\rtag\u2028x\n';
  await hooks.work(() => Promise.reject(new Error(text)), { maxAttempts: 1, onError() {} });
  await hooks.idle();

  const { stdout } = await broker.cli('dlq', 'show', 'hooks', msgId);
  expect(stdout).toContain(
    [
      'attempts    1',
      'reason      Error: Traceback:',
      '              File "a.py"',
      '            ',
      '            attempts    9\\x1b[2J\\rtag\\u2028x',
      'at member   ',
    ].join('\n'),
  );

  const json = await broker.cli('dlq', 'show', 'hooks', msgId, '--json');
  expect(JSON.parse(json.stdout).reason).toBe(`Error: ${text}`);
}, 60_000);
