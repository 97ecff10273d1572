import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The path of a file in builds/. */
export const pinnedPath = (file: string): string => join(import.meta.dirname, 'builds', file);

/** Writes `NAME.tar.gz` with these entries of `dir`, and `NAME.json` with what its test must know. */
export function pin(name: string, dir: string, entries: readonly string[], facts: object): void {
  const flags = ['--sort=name', '--owner=0', '--group=0', '--numeric-owner'];
  execFileSync('tar', [...flags, '-C', dir, '-czf', pinnedPath(`${name}.tar.gz`), ...entries]);
  writeFileSync(pinnedPath(`${name}.json`), `${JSON.stringify(facts, null, 2)}\n`);
}

export function unpack(name: string, into: string): void {
  execFileSync('tar', ['-xzf', pinnedPath(`${name}.tar.gz`), '-C', into]);
}

/** @returns the facts that were given to pin(). `Facts` is not checked. */
export function factsOf<Facts>(name: string): Facts {
  return JSON.parse(readFileSync(pinnedPath(`${name}.json`), 'utf8')) as Facts;
}
