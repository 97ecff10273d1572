import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { withLimitsTable } from '../../../src/cli/reference/reference-limits.ts';
import { referencePages } from '../../../src/cli/reference/reference-pages.ts';
import { protocolReference } from '../../../src/cli/reference/reference-protocol.ts';

const pages = await referencePages();

describe('reference', () => {
  test.each(Object.keys(pages))('docs/reference/%s is what `npm run reference` writes', (name) => {
    const checkedIn = readFileSync(join(import.meta.dirname, '../../../docs/reference', name), 'utf8');
    expect(checkedIn).toBe(pages[name]);
  });
});

describe('docs/internals/protocol-operations.md', () => {
  const page = protocolReference();

  test('is what `npm run reference` writes', () => {
    expect(readFileSync(join(import.meta.dirname, '../../../docs/internals/protocol-operations.md'), 'utf8')).toBe(
      page,
    );
  });

  test('describes each schema, also one that is written as code', () => {
    expect(page).not.toMatch(/` undefined|\[undefined/);
  });
});

describe('the table in docs/limits.md', () => {
  const page = readFileSync(join(import.meta.dirname, '../../../docs/limits.md'), 'utf8');

  test('is what `npm run reference` writes', () => {
    expect(page).toBe(withLimitsTable(page));
  });

  test('is replaced if it is out of date, and the text around it stays', () => {
    const outdated = page.replace('| topics | 10,000 |', '| topics | 9 |');
    expect(outdated).not.toBe(page);
    expect(withLimitsTable(`before\n${outdated}after\n`)).toBe(`before\n${page}after\n`);
  });

  test('is not written into a page without its markers', () => {
    expect(() => withLimitsTable('# Limits\n')).toThrow('docs/limits.md needs the lines');
  });
});
