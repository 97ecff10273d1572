import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { findFiles, ROOT, TEST_FILES } from './files.ts';

function importsOf(file: string): string[] {
  const paths = readFileSync(join(ROOT, file), 'utf8').match(/(?<=(from |import |import\()')\.[^']+/g) ?? [];
  return paths.map((path) => posix.join(posix.dirname(file), path));
}

/** The test files that are among the files or import one of them, also through other helpers. */
export function testsImporting(files: readonly string[]): string[] {
  if (files.length === 0) return [];
  const modules = findFiles('test/**/*.ts').map((path) => ({ path, imports: importsOf(path) }));

  const reached = new Set(files);
  // The loop also visits the files that it adds.
  for (const file of reached) for (const { path, imports } of modules) if (imports.includes(file)) reached.add(path);
  return TEST_FILES.filter((file) => reached.has(file));
}
