import { existsSync, globSync, readFileSync } from 'node:fs';
import { basename, dirname, join, sep } from 'node:path';
import { expect, test } from 'vitest';

const ROOT = join(import.meta.dirname, '../../..');
const FOLDERS = '{bench,docs,examples,k8s,src,test}';
const PATH_FROM_ROOT = /(?<![\w./-])(?:bench|docs|examples|k8s|src|test)\/[\w./*-]*[\w*]/g;
/** A source file that a page names without its first folders, such as `state/commands.ts`. */
const END_OF_PATH = /(?<=`)[\w-][\w./-]*\.ts(?=`)/g;

const find = (...patterns: string[]): string[] =>
  globSync(patterns, { cwd: ROOT, exclude: (path) => basename(path) === 'node_modules' });
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8');
const prose = (file: string): string => read(file).replace(/^ *```.*?^ *```/gms, '');

const pages = find('*.md', `${FOLDERS}/**/*.md`);

/** The anchors that GitHub gives to the headings of a page. */
function anchors(file: string): Set<string> {
  const found = new Set<string>();
  for (const [, heading = ''] of prose(file).matchAll(/^#+ (.+)/gm)) {
    const slug = heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-');
    let anchor = slug;
    for (let repeat = 1; found.has(anchor); repeat++) anchor = `${slug}-${repeat}`;
    found.add(anchor);
  }
  return found;
}

const exists = (file: string, anchor: string | undefined): boolean =>
  existsSync(join(ROOT, file)) && (anchor === undefined || !file.endsWith('.md') || anchors(file).has(anchor));

test('each relative link in a page leads to a file and its heading', () => {
  const broken = pages.flatMap((page) =>
    [
      ...prose(page)
        .replace(/`[^`\n]*`/g, '')
        .matchAll(/\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)/g),
    ]
      .filter(([, path, anchor]) => !exists(path ? join(dirname(page), path) : page, anchor))
      .map(([link]) => `${page}: ${link.slice(2, -1)}`),
  );
  expect(pages).toContain('README.md');
  expect(broken).toEqual([]);
});

/** The matches of a pattern in all pages that name no file, each with its page. */
function missing(pattern: RegExp, isFound: (path: string) => boolean): string[] {
  const named = pages.flatMap((page) => (read(page).match(pattern) ?? []).map((path) => ({ page, path })));
  expect(named.length).toBeGreaterThan(0);
  return named.filter(({ path }) => !isFound(path)).map(({ page, path }) => `${page}: ${path}`);
}

test('each file or folder of the repository that a page names exists', () => {
  // Recipes write FEATURE for any folder, and commands select a test file without its ending.
  const isFound = (path: string): boolean => find(`${path.replace('FEATURE', '*')}{,.test.ts}`).length > 0;
  expect(missing(PATH_FROM_ROOT, isFound)).toEqual([]);
});

test('each source file that a page names by the end of its path exists', () => {
  const sources = find('*.ts', `${FOLDERS}/**/*.ts`).map((path) => `/${path.replaceAll(sep, '/')}`);
  const isFound = (end: string): boolean => end.includes('FEATURE') || sources.some((path) => path.endsWith(`/${end}`));
  expect(missing(END_OF_PATH, isFound)).toEqual([]);
});

test('each page that a source or manifest names exists, with its heading', () => {
  const sources = find('*.{ts,yaml,yml}', `${FOLDERS}/**/*.{ts,tsx,sh,yaml,yml,tpl,txt}`);
  const broken = sources.flatMap((source) =>
    [...read(source).matchAll(/\b(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g)]
      .filter(([, path = '', anchor]) => !exists(path, anchor))
      .map(([link]) => `${source}: ${link}`),
  );
  expect(sources).toContain(join('src', 'config.ts'));
  expect(broken).toEqual([]);
});

test('the links in the notes, errors and values of released charts still lead to their subjects', () => {
  const page = 'docs/operations/kubernetes.md';
  const isMissing = (anchor: string): boolean => !exists(page, anchor) && !read(page).includes(`<a id="${anchor}">`);
  expect(['security', 'backup', 'a-standby', 'change-the-two-sites', 'volumes'].filter(isMissing)).toEqual([]);
});
