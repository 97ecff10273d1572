import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Context, Exit } from '../../../../src/cli/context.ts';
import { LineOutput } from '../../../../src/cli/messages/line-output.ts';
import type { MessageLine, Placed } from '../../../../src/cli/messages/message-line.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const stream = new PassThrough().resume();
const context: Context = { env: {}, stdout: stream, stderr: stream, stdin: stream, exit: Exit.done };
const LINES = 20;

/** The progress is saved once, after some lines of 100 KB. */
async function* lines(failAt = LINES): AsyncGenerator<Placed<MessageLine>> {
  for (let offset = 0; offset < LINES; offset++) {
    if (offset === failAt) throw new Error('interrupted');
    if (offset === 4) vi.advanceTimersByTime(5_000);
    yield { value: { offset, body: 'x'.repeat(100_000) } as MessageLine, cursor: [offset] };
  }
}

test('an interrupted output continues with its first plan, and has each line once', async () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const path = join(tempDisk().directory, 'out');
  await expect((await LineOutput.open(context, path, 'export')).write('first', () => lines(15))).rejects.toThrow(
    'interrupted',
  );
  await expect(LineOutput.open(context, path, 'other export')).rejects.toThrow('belongs to an interrupted export');

  const output = await LineOutput.open<string>(context, path, 'export');
  expect([output.plan, output.messages]).toEqual(['first', 6]);
  await output.write('first', () => lines());
  const offsets = readFileSync(path, 'utf8')
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line).offset);
  expect(offsets).toEqual(Array.from({ length: LINES }, (_, i) => i));
  expect([output.messages, existsSync(`${path}.progress`)]).toEqual([LINES, false]);
});

test('a file that exists is not overwritten', async () => {
  const path = join(tempDisk().directory, 'out');
  writeFileSync(path, 'precious');
  await expect(LineOutput.open(context, path, 'export')).rejects.toThrow('exists; delete it');
});
