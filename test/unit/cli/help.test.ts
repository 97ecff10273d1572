import { expect, test } from 'vitest';
import { EVERYDAY } from '../../../src/cli/help.ts';
import { cli } from '../../tools/support/cli/run.ts';

test('the help begins with the everyday tasks, and fits a terminal', async () => {
  const lines = (await cli(['--help'])).stdout.split('\n');

  expect(lines.find((line) => line.startsWith('  '))).toMatch(/^ {2}cluster check /);
  expect(lines.filter(({ length }) => length > 80)).toEqual([]);
});

test.each(EVERYDAY)('the everyday task %s is a command', async (command) => {
  const [parent = '', child = '', ...placeholders] = command.split(' ');
  const [usage = ''] = (await cli([parent, child, '--help'])).stdout.split('\n');

  expect(usage).toContain(`ledgermq ${parent} ${child} `);
  expect(usage.match(/<\w+>/g)?.length ?? 0).toBeLessThanOrEqual(placeholders.length);
});

test.each([
  ['help', '--help'],
  ['help group', 'group --help'],
  ['help group limit', 'group limit --help'],
  ['help send orders --body', 'send --help'],
])('`ledgermq %s` is `ledgermq %s`', async (typed, meant) => {
  const { stdout } = await cli(meant.split(' '));

  expect(await cli(typed.split(' '))).toEqual({ exit: 0, stdout, stderr: '' });
});

test('the help for a misplaced subcommand names the right command', async () => {
  const { stdout } = await cli(['--help']);
  expect(await cli(['help', 'jobs'])).toEqual({
    exit: 0,
    stdout,
    stderr: expect.stringContaining('`ledgermq group jobs`'),
  });
});

test.each([
  ['status', /Did you mean `ledgermq cluster status`\? See also: message status, raft status/],
  ['jobs mails', /Did you mean `ledgermq group jobs`\?\n$/],
  ['job', /Did you mean `ledgermq group jobs`\?\n$/],
  ['retry', /Did you mean `ledgermq dlq retry`\? See also: group retry\./],
  ['topics', /Did you mean topic\?/],
])('`ledgermq %s` names the right command', async (typed, advice) => {
  expect(await cli(typed.split(' '))).toEqual({ exit: 2, stdout: '', stderr: expect.stringMatching(advice) });
});
