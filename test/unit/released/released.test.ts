import { expect, test } from 'vitest';
import { LISTS, pinnedLines, ROOT } from './lists.ts';

test.each(Object.entries(LISTS))('each released line of %s.txt is still true', async (list, linesOf) => {
  const released = pinnedLines(list);
  expect(released).not.toEqual([]);

  const today = new Set(await linesOf(ROOT));
  const broken = released.filter((line) => !today.has(line));
  expect(broken, 'removed or changed since a release; see test/unit/released/README.md').toEqual([]);
});
