/**
 * Makes `dist/`, what users install: `npm run build`.
 *
 * The libraries that only this project calls are built in, so that an application installs four packages instead of forty,
 * and 5 MB instead of 20. `dependencies` of package.json stay outside: `ws`, because it reads what strangers send and is updated by the
 * user's own npm, and the native `@node-rs/crc32`. A library that the source imports newly is a development dependency, and built in.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve, sep } from 'node:path';
import { rolldown } from 'rolldown';
import { parseAst } from 'rolldown/parseAst';
import { bundlePage, type PageBundle } from './src/dashboard/bundle.ts';

const ROOT = import.meta.dirname;
const DIST = join(ROOT, 'dist');
/** What package.json names; all other files are reached from these. */
const ENTRIES = {
  index: 'src/index.ts',
  server: 'src/server.ts',
  testing: 'src/testing.ts',
  'cli/main': 'src/cli/main.ts',
  'dashboard/thread/worker': 'src/dashboard/thread/worker.ts',
  'gateway/rocketmq/worker': 'src/gateway/rocketmq/worker.ts',
};
const TYPED = ['index', 'server', 'testing'];
/** What a CommonJS program in TypeScript imports. */
const REQUIRED = ['index', 'testing'];
/** Users reach the types of these parts only through the inside of a `Server`. Their comments would be 4 % of the installation. */
const INNER_PARTS = ['broker', 'gateway', 'io', 'log', 'raft', 'replica', 'routing'];
const DOC_COMMENT = /^\t*\/\*\*(?:[^*]|\*(?!\/))*\*\/\n/gm;
const RELATIVE_IMPORT = /(?:from |import |import\()['"](\.[^'"]*)\.js['"]/g;
const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { readonly dependencies: Record<string, string> };

/** The module that bundles the dashboard's page in a checkout. In the package it has the finished script. */
const PAGE_SCRIPT = join(ROOT, 'src', 'dashboard', 'page-script.ts');

/** Chunks with code from here lose their indentation, which is 2 % of the installation. The client's stays, for users who debug it. */
const BROKER = join(ROOT, 'src', 'broker', sep);

/** Removes the tabs at the start of each line, except inside literals. */
function unindented(code: string): string {
  const literals: { readonly start: number; readonly end: number }[] = [];
  const visit = (node: unknown): void => {
    if (typeof node !== 'object' || node === null) return;
    const { type, start, end } = node as { readonly type?: string; readonly start: number; readonly end: number };
    if (type !== 'TemplateLiteral' && type !== 'Literal') for (const child of Object.values(node)) visit(child);
    else if (code.slice(start, end).includes('\n')) literals.push({ start, end });
  };
  visit(parseAst(code));
  return code.replace(/^\t+/gm, (tabs, at: number) => (literals.some(({ start, end }) => start < at && at < end) ? tabs : ''));
}

/** @returns paths of all modules that are built in */
async function writePrograms(page: PageBundle): Promise<readonly string[]> {
  const bundle = await rolldown({
    cwd: ROOT,
    input: ENTRIES,
    platform: 'node',
    // msgpackr runs without its native part, and looks for it where it is installed.
    external: [...Object.keys(manifest.dependencies), 'msgpackr-extract'],
    plugins: [
      {
        name: 'dashboard-page',
        load: (id) => (resolve(id) === PAGE_SCRIPT ? `export const pageScript = async () => ${JSON.stringify(page.code)};` : null),
      },
      {
        name: 'unindented-server',
        generateBundle: (_options, files) => {
          for (const file of Object.values(files))
            if (file.type === 'chunk' && file.moduleIds.some((id) => resolve(id).startsWith(BROKER))) file.code = unindented(file.code);
        },
      },
    ],
    // The client runs on Node 22, which does not know `await using`.
    transform: { target: 'node22' },
    onLog: (level, log, next) => next(level === 'warn' ? 'error' : level, log),
  });
  // Two directories below the root, like the source files: from there package.json is found.
  const { output } = await bundle.write({ dir: DIST, format: 'esm', chunkFileNames: 'lib/[name].js', comments: false });
  return [...page.moduleIds, ...output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []))];
}

/** What `require()` loads: the same module, which an older Node refuses with advice that does not help. */
function writeRequired(): void {
  for (const entry of TYPED) {
    const name = entry === 'index' ? 'ledgermq' : `ledgermq/${entry}`;
    const text = `'use strict';
try {
  module.exports = require('./${entry}.js');
} catch (error) {
  if (error.code !== 'ERR_REQUIRE_ESM') throw error;
  const reason = \`require('${name}') needs Node 22.12 or newer, import('${name}') Node 22; this is Node \${process.versions.node}\`;
  throw Object.assign(new Error(reason), { stack: reason });
}
`;
    writeFileSync(join(DIST, `${entry}.cjs`), text);
  }
}

/** Declarations are kept where an entry's own ones lead to them. */
function writeTypes(): void {
  const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
  const options = ['-p', 'tsconfig.build.json', '--emitDeclarationOnly', '--sourceMap', 'false'];
  execFileSync(process.execPath, [tsc, ...options], { cwd: ROOT, stdio: 'inherit' });
  const reached = new Set<string>();
  const visit = (file: string): void => {
    if (reached.has(file)) return;
    reached.add(file);
    const text = readFileSync(file, 'utf8')
      // tsc writes the names of the source files, which a compiler without allowImportingTsExtensions refuses.
      .replace(/((?:from |import |import\()['"]\.[^'"]*)\.ts(?=['"])/g, '$1.js')
      // TypeScript has this parameter from 5.7 on.
      .replace(/\b(\w+Array)<ArrayBuffer(Like)?>/g, '$1')
      .replace(/^( {4})+/gm, (indent) => '\t'.repeat(indent.length / 4));
    const isInner = INNER_PARTS.some((part) => file.startsWith(join(DIST, part, sep)));
    writeFileSync(file, isInner ? text.replace(DOC_COMMENT, '') : text);
    for (const [, path] of text.matchAll(RELATIVE_IMPORT)) visit(join(dirname(file), `${path}.d.ts`));
  };
  for (const entry of TYPED) visit(join(DIST, `${entry}.d.ts`));
  for (const name of readdirSync(DIST, { recursive: true, encoding: 'utf8' }))
    if (name.endsWith('.d.ts') && !reached.has(join(DIST, name))) rmSync(join(DIST, name));
  removeEmptyDirectories(DIST);
  for (const entry of REQUIRED) writeCommonJsTypes(join(DIST, entry));
}

/** Node 22 lets CommonJS require a module; TypeScript with `module: node16` or `node18` allows it when the types are called CommonJS, too. */
function writeCommonJsTypes(path: string): void {
  if (existsSync(`${path}.d.cts`)) return;
  const declared = readFileSync(`${path}.d.ts`, 'utf8');
  // The comments on the wire protocol are installed once, with the types for modules.
  const text = path.startsWith(join(DIST, 'protocol', 'operations')) ? declared.replace(DOC_COMMENT, '') : declared;
  writeFileSync(
    `${path}.d.cts`,
    text.replace(RELATIVE_IMPORT, (found) => found.replace(/js(?=['"]$)/, 'cjs')),
  );
  for (const [, imported] of text.matchAll(RELATIVE_IMPORT)) writeCommonJsTypes(join(dirname(path), imported as string));
}

function removeEmptyDirectories(directory: string): void {
  for (const entry of readdirSync(directory, { withFileTypes: true }))
    if (entry.isDirectory()) removeEmptyDirectories(join(directory, entry.name));
  if (readdirSync(directory).length === 0) rmSync(directory, { recursive: true });
}

/** The licences of what is built in ask to be passed on with it. */
function writeLicences(moduleIds: readonly string[]): void {
  const packages = new Set(moduleIds.map(packageOf).filter((path) => path !== null));
  const texts = [...packages].sort().map((path) => {
    const { name, version, license } = JSON.parse(readFileSync(join(path, 'package.json'), 'utf8')) as Record<string, string>;
    const file = readdirSync(path).find((entry) => /^licen[cs]e/i.test(entry));
    const text = file === undefined ? `Licence: ${license}` : readFileSync(join(path, file), 'utf8').trim();
    return `## ${name} ${version}\n\n${text}\n`;
  });
  writeFileSync(join(DIST, 'LICENSES.md'), `# Libraries that are built in\n\n${texts.join('\n')}`);
}

/** The directory of the package that a module belongs to; null for our own. */
function packageOf(moduleId: string): string | null {
  const path = moduleId.replace(/^\0/, '').replace(/\?.*$/, '');
  if (!path.includes('node_modules')) return null;
  let directory = dirname(resolve(path));
  while (!(existsSync(join(directory, 'package.json')) && /^(@[^/\\]+[/\\])?[^/\\]+$/.test(afterModules(directory)))) {
    if (basename(directory) === 'node_modules') return null;
    directory = dirname(directory);
  }
  return directory;
}

function afterModules(directory: string): string {
  return directory.slice(directory.lastIndexOf('node_modules') + 'node_modules'.length + 1);
}

rmSync(DIST, { recursive: true, force: true });
writeLicences(await writePrograms(await bundlePage()));
writeRequired();
writeTypes();
