import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Bytes, readLines } from '../../../../src/cli/input/lines.ts';

async function linesOf(input: Bytes, maxBytes = 1_000): Promise<string[]> {
  const lines: string[] = [];
  for await (const line of readLines(input, maxBytes)) lines.push(line);
  return lines;
}

const anyLine = fc.string({ unit: 'binary', maxLength: 20 }).filter((line) => !/[\0\r\n]|^\uFEFF/.test(line));

test('lines of UTF-8 are read exactly, wherever the blocks end', async () => {
  const forms = fc.tuple(fc.constantFrom('', '\uFEFF'), fc.constantFrom('\n', '\r\n'), fc.nat());
  await fc.assert(
    fc.property(fc.array(anyLine, { minLength: 1 }), forms, async (lines, [mark, end, cut]) => {
      const bytes = Buffer.from(mark + lines.map((line) => line + end).join(''));
      const at = cut % bytes.length;
      expect(await linesOf([bytes.subarray(0, at), bytes.subarray(at)])).toEqual(lines);
    }),
  );
});

test('the last line needs no end, and U+2028 ends none', async () => {
  expect(await linesOf(['a\u2028b\nc'])).toEqual(['a\u2028b', 'c']);
  expect(await linesOf([''])).toEqual([]);
});

test('no line of UTF-16 is yielded, with or without a byte order mark', async () => {
  // Both bytes of each of these characters are ASCII.
  const line = fc.oneof(anyLine, fc.constant('你好'));
  await fc.assert(
    fc.property(line, fc.constantFrom('', '\uFEFF'), fc.boolean(), async (text, mark, isBigEndian) => {
      const bytes = Buffer.from(`${mark}${text}\n`, 'utf16le');
      await expect(readLines([isBigEndian ? bytes.swap16() : bytes], 1_000).next()).rejects.toThrow(/^line \d+ /);
    }),
  );
});

test.each([
  ['a\nM\xfcller\n', 'line 2 is not UTF-8 text; save it as UTF-8'],
  ['a\ncut \xc3', 'line 2 is not UTF-8'],
  ['a\rb\rc\r', 'line 1 has a CR'],
  ['a\r\r\n', 'line 1 has a CR'],
  ['1234567890\r\n12345678901\n', 'line 2 has more than 10 bytes'],
])('%j is refused: %s', async (bytes, problem) => {
  await expect(linesOf([Buffer.from(bytes, 'latin1')], 10)).rejects.toThrow(problem);
});

test('a line without an end is refused as soon as it passes the limit', async () => {
  let blocks = 0;
  function* endless(): Generator<Buffer> {
    for (;;) yield Buffer.alloc(1_000, `${++blocks}`);
  }
  await expect(linesOf(endless(), 2_500)).rejects.toThrow('line 1 has more than 2500 bytes');
  expect(blocks).toBe(3);
});
