/** Which file belongs to which suite. Paths begin at the root of the checkout, and have slashes on every system. */
import { globSync } from 'node:fs';
import { basename, resolve, sep } from 'node:path';
import { SUITE_NAMES, SUITES, type SuiteName } from './suites.ts';

export const ROOT = resolve(import.meta.dirname, '../../..');

export function findFiles(pattern: string): string[] {
  const found = globSync(pattern, { cwd: ROOT, exclude: (path) => basename(path) === 'node_modules' });
  return found.map((path) => path.replaceAll(sep, '/')).sort();
}

/** @returns the row of the path itself, or else of its innermost folder that has one */
export function innermost<Row>(rows: ReadonlyMap<string, Row>, path: string): Row | undefined {
  const slash = path.lastIndexOf('/');
  return rows.get(path) ?? (slash < 0 ? undefined : innermost(rows, path.slice(0, slash)));
}

const OWNERS = new Map(SUITE_NAMES.flatMap((name) => (SUITES[name].tests ?? []).map((path) => [path, name] as const)));

export const TEST_FILES: readonly string[] = findFiles('test/**/*.test.ts');

export const suiteOf = (path: string): SuiteName | undefined => innermost(OWNERS, path);

export const testsOf = (name: SuiteName): string[] => TEST_FILES.filter((file) => suiteOf(file) === name);
