import { execFileSync } from 'node:child_process';
import { describe, expect, test } from 'vitest';
import { cli } from '../../../tools/support/cli/run.ts';

describe('ledgermq completion', () => {
  const bash = async (...typed: string[]): Promise<string[]> => {
    const { stdout } = await cli(['completion', 'bash']);
    const words = typed.map((word) => `'${word}'`).join(' ');
    const asked = `COMP_WORDS=(ledgermq ${words}); COMP_CWORD=${typed.length}; _ledgermq; echo "\${COMPREPLY[*]}"`;
    const printed = execFileSync('bash', ['--norc', '-c', `${stdout}\n${asked}`], { encoding: 'utf8' }).trim();
    return printed === '' ? [] : printed.split(/\s+/);
  };

  test.each([
    [['to'], ['topic']],
    [['topic', 'cr'], ['create']],
    [['topic', 'create', 'orders', '--qu'], ['--queues']],
    // An option in between does not change the command that is recognized.
    [['topic', 'create', '--json', 'orders', '--pe'], ['--perm']],
    // No such command: the shell offers files.
    [['nonsense', 'x'], []],
  ])('bash completes %j to %j', async (typed, words) => {
    expect(await bash(...typed)).toEqual(words);
  });

  test.each(['zsh', 'fish'])('%s knows the same commands', async (shell) => {
    const { exit, stdout } = await cli(['completion', shell]);
    expect(exit).toBe(0);
    for (const path of ['ledgermq', 'ledgermq topic create', 'ledgermq dlq replay'])
      expect(stdout).toContain(`'${path}'`);
  });

  test('another shell is wrong usage, and the error lists the supported ones', async () => {
    expect(await cli(['completion', 'tcsh'])).toMatchObject({
      exit: 2,
      stderr: expect.stringContaining('bash, zsh, fish') as string,
    });
  });
});
