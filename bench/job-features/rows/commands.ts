/** The command line. Each rate includes the start of its process. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { checkCounts, type Ours } from '../ours.ts';
import type { Row } from '../row.ts';
import { bodyOf, numberOf, rateOf, Tally, times } from '../work.ts';
import { PLAIN_ADD } from './add.ts';
import { filledTopic, PLAIN_STREAM } from './stream.ts';

const MAIN = join(import.meta.dirname, '../../../src/cli/main.ts');
const SIZE = 60_000;

/** @returns messages a second, and the file that has the command's output */
async function run(ours: Ours, messages: number, args: readonly string[]): Promise<{ rate: number; output: string }> {
  const output = join(ours.dir, ours.newName());
  await using file = await open(output, 'w');
  const rate = await rateOf(messages, async () => {
    const command = spawn(process.execPath, [MAIN, ...args, '--endpoint', ours.cluster.endpoints.join(',')], {
      stdio: ['ignore', file.fd, 'inherit'],
    });
    const [code] = await once(command, 'exit');
    assert.equal(code, 0, `the exit code of ledgermq ${args.join(' ')}`);
  });
  return { rate, output };
}

/** @throws unless the JSON lines have each numbered message once */
async function checkLines(file: string, messages: number): Promise<void> {
  const done = new Tally(messages);
  for (const line of (await readFile(file, 'utf8')).trimEnd().split('\n'))
    done.add(numberOf((JSON.parse(line) as { body: string }).body));
  done.check();
}

const reading = (name: string, title: string, argsOf: (topic: string, size: number) => string[]): Row => ({
  name,
  title,
  size: SIZE,
  plain: PLAIN_STREAM,
  async ours(ours, size) {
    const { rate, output } = await run(ours, size, argsOf(await filledTopic(ours, size), size));
    await checkLines(output, size);
    return rate;
  },
});

export const COMMAND_ROWS: readonly Row[] = [
  {
    name: 'send-file',
    title: '`ledgermq send --file`',
    size: SIZE,
    plain: PLAIN_ADD,
    async ours(ours, size) {
      const queue = await ours.newQueue();
      const file = join(ours.dir, ours.newName());
      await writeFile(file, times(size, (at) => `${bodyOf(at)}\n`).join(''));
      const { rate } = await run(ours, size, ['send', queue.name, '--file', file]);
      await checkCounts(queue, { waiting: size });
      return rate;
    },
  },
  reading('consume', '`ledgermq consume`', (topic, size) => ['consume', topic, '--json', '--max', String(size)]),
  reading('export', '`ledgermq message export`', (topic) => ['message', 'export', topic]),
  {
    name: 'import',
    title: '`ledgermq message import`',
    size: SIZE,
    plain: PLAIN_ADD,
    async ours(ours, size) {
      const { output } = await run(ours, size, ['message', 'export', await filledTopic(ours, size)]);
      const queue = await ours.newQueue();
      const { rate } = await run(ours, size, ['message', 'import', queue.name, output]);
      await checkCounts(queue, { waiting: size });
      return rate;
    },
  },
];
