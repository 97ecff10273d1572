import { globSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { VERSION } from '../../../src/base/version.ts';

const ROOT = resolve(import.meta.dirname, '../../..');
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8');

test('the source, the package, the manifests and the docs name the same version', () => {
  for (const file of ['package.json', 'package-lock.json'])
    expect(JSON.parse(read(file)), file).toMatchObject({ version: VERSION });
  const files = globSync(
    ['README.md', 'compose.yaml', 'k8s/Dockerfile', 'k8s/**/*.yaml', 'docs/{guide,operations}/*.md'],
    { cwd: ROOT },
  );
  const named = files.flatMap((file) =>
    [...read(file).matchAll(/(?:ledgermq[:-]|newTag: |^(?:appV|v)ersion: )(\d+\.\d+\.\d+)/gm)].map(([, found]) => [
      file,
      found,
    ]),
  );
  expect(named.length).toBeGreaterThan(3);
  expect(named.filter(([, found]) => found !== VERSION)).toEqual([]);
});
