import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { findFiles, ROOT, TEST_FILES, testsOf } from './files.ts';
import { NEEDED, neededFor } from './needed.ts';
import { OTHERS, SUITE_NAMES, SUITES } from './suites.ts';

const isMissing = (path: string): boolean => !existsSync(join(ROOT, path));

describe('the suites', () => {
  test('each test file belongs to exactly one', () => {
    const paths = SUITE_NAMES.flatMap((name) => SUITES[name].tests ?? []);
    expect(paths).toEqual([...new Set(paths)]);
    expect(TEST_FILES).toContain('test/tools/suites/suites.test.ts');
    expect(SUITE_NAMES.flatMap(testsOf).sort()).toEqual(TEST_FILES);
  });

  test('a new folder of slow tests does not fall to the everyday suite', () => {
    const slow = testsOf('everyday').filter((file) => /^test\/(external|integration(?!\/smoke\/))/.test(file));
    expect(slow).toEqual(['test/external/k8s/dockerfile.test.ts']);
  });

  test('each path gives its suite a test file', () => {
    const unused = SUITE_NAMES.flatMap((name) => {
      const files = testsOf(name);
      return (SUITES[name].tests ?? []).filter((path) => !files.some((file) => `${file}/`.startsWith(`${path}/`)));
    });
    expect(unused).toEqual([]);
  });

  test('the files in their commands exist', () => {
    const words = Object.values(SUITES).flatMap(({ install = [], testCommand = [], checks = [] }) => [
      ...install,
      ...testCommand,
      ...checks.flatMap(({ command }) => command),
    ]);
    expect(words.filter((word) => word.includes('/')).filter(isMissing)).toEqual([]);
  });

  test("the tests' page describes each", () => {
    const page = readFileSync(join(ROOT, 'test/README.md'), 'utf8');
    const tables = page.match(/^\| suite \|.*?\n\n/gms)?.join('') ?? '';
    expect(tables.match(/(?<=^\| `)[\w-]+/gm)).toEqual(SUITE_NAMES);
  });
});

describe('the table of needed suites', () => {
  test('each source folder has a row', () => {
    expect(findFiles('src/*').filter((path) => !NEEDED.has(path))).toEqual([]);
  });

  test('the path of each row exists', () => {
    expect([...NEEDED.keys()].filter(isMissing)).toEqual([]);
  });

  test('each suite beyond the gate is in a row', () => {
    expect(new Set([...NEEDED.values()].flat())).toEqual(new Set(Object.keys(OTHERS)));
  });

  test.each([
    ['the innermost row decides', ['k8s/monitoring/rules.yaml'], ['prometheus']],
    ['a row matches whole names', ['k8s/monitoring.yaml'], ['kubernetes']],
    ['a suite is needed once', ['src/archive/one.ts', 'src/reader/other.ts'], ['backup']],
    ['prose needs nothing', ['docs/glossary.md', 'test/sim/README.md'], []],
    ['a test needs its suite', ['test/integration/e2e/flush.test.ts'], ['storage']],
    ['a test of the gate needs nothing more', ['test/integration/e2e/failover.test.ts', 'test/sim/io.test.ts'], []],
    ['a seeded test needs its further seeds', ['test/integration/jobs/combinations.test.ts'], ['job-seeds']],
    ['a fixture needs the suite of its folder', ['test/external/stores/orms/schema.prisma'], ['stores']],
    [
      'a helper needs the suites that import it, also indirectly',
      ['test/external/k8s/objects.ts'],
      ['cli', 'kubernetes'],
    ],
  ])('%s', (_, changed, needed) => {
    expect(neededFor(changed)).toEqual(needed);
  });
});
