import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { holdPipe } from '../../../../src/cli/messages/import-input.ts';

test('a pipe is kept up to its limit, and refused beyond it', async () => {
  const held = (maxBytes: number) => holdPipe('standard input', Readable.from(['ab', 'cd', 'ef']), maxBytes);
  expect(await held(6)).toEqual(['ab', 'cd', 'ef']);
  await expect(held(5)).rejects.toThrow('more than 5 bytes, the maximum for a pipe; write it to a file');
});
