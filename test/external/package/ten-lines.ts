import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

export const ROOT = resolve(import.meta.dirname, '../../..');

/** The program of README.md, "A first job". */
const TEN_LINES = /## A first job[\s\S]*?```js\n([\s\S]*?)```/.exec(
  readFileSync(join(ROOT, 'README.md'), 'utf8'),
)?.[1] as string;
const [IMPORT, ...REST] = TEN_LINES.split('\n') as [string, ...string[]];

/** Each way in which a project may be written. `compiled`: the file that a compiler makes of it, for Node. */
export const KINDS = [
  { kind: 'JavaScript, module', file: 'ten.mjs', compiled: 'ten.mjs', isModule: true },
  { kind: 'JavaScript, CommonJS', file: 'ten.cjs', compiled: 'ten.cjs', isModule: false },
  { kind: 'TypeScript, module', file: 'typed-module.mts', compiled: 'typed-module.mjs', isModule: true },
  { kind: 'TypeScript, CommonJS', file: 'typed-common.cts', compiled: 'typed-common.cjs', isModule: false },
] as const;

/**
 * The ten lines as they stand, or as the kind of file asks: CommonJS has no `await` outside of functions, and
 * JavaScript there no `import`.
 */
export function tenLines({ file, isModule }: (typeof KINDS)[number]): string {
  if (isModule) return TEN_LINES;
  const first = file.endsWith('.cjs') ? "const { LedgerClient } = require('ledgermq');" : IMPORT;
  return [first, 'void (async () => {', ...REST, '})();', ''].join('\n');
}

/** Options with which TypeScript projects read the types, and the files that each may hold. */
export const COMPILERS = [
  { module: 'nodenext', moduleResolution: 'nodenext', files: ['typed-module.mts', 'typed-common.cts'] },
  { module: 'node16', moduleResolution: 'node16', files: ['typed-module.mts', 'typed-common.cts'] },
  { module: 'commonjs', moduleResolution: 'node10', ignoreDeprecations: '6.0', files: ['typed-common.cts'] },
  { module: 'esnext', moduleResolution: 'bundler', files: ['typed-module.mts'] },
] as const;
