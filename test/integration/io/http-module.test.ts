import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';

const loadsFetch = (module: string): boolean => {
  const program = `await import(${JSON.stringify(module)}); console.log(process.moduleLoadList.some((name) => name.includes('undici')))`;
  return JSON.parse(
    execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' }),
  ) as boolean;
};

test.each(['index.ts', 'server.ts', 'cli/local/local-cluster.ts'])("%s does not load Node's fetch client", (path) => {
  expect(loadsFetch(new URL(`../../../src/${path}`, import.meta.url).href)).toBe(false);
});

test('an import of node:http does, or httpModule() is no longer needed', () => {
  expect(loadsFetch('node:http')).toBe(true);
});
