import { expect, test } from 'vitest';
import { bodyLines } from '../../../../src/cli/input/body-lines.ts';

const linesOf = (text: string): Promise<string[]> => Array.fromAsync(bodyLines('input', [text]));

test.each([
  ['{\n  "id": 1\n}\n', 1],
  ['[\r\n  1\r\n]', 1],
  ['[ {\n  "id": 1\n} ]', 1],
  ['[{"id": 1},\n {"id": 2}]', 1],
  ['{"id": 1,\n "total": 2}', 1],
  ['\n{}\nnull\n{\n  "id": 1\n}', 4],
  ['"o-1"\n-1.5\ntrue\n{\n  "id": 1\n}', 4],
])('JSON of several lines is refused: %j', async (text, line) => {
  await expect(linesOf(text)).rejects.toThrow(new RegExp(`line ${line} begins JSON of several lines.*jq -c`));
});

test.each(['{"id":1}\n[2]', '[INFO] settings: {\n  "port": 1\n}', 'int main()\n{\n}'])(
  'other lines are sent: %j',
  async (text) => {
    expect(await linesOf(text)).toEqual(text.split('\n'));
  },
);
