import { appendFileSync, readFileSync } from 'node:fs';

export interface FailedSeed {
  /** A test file, from the root of the checkout. */
  readonly path: string;
  readonly seed: number;
}

/** Reads lines of a path and a seed. Empty lines and those that begin with # are skipped. */
export function readFailed(file: string): FailedSeed[] {
  const lines = readFileSync(file, 'utf8').split('\n');
  return lines.flatMap((line, at) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, path, seed] = /^(\S+) +(\d{1,9})\s*$/.exec(line) ?? [];
    if (path === undefined)
      throw new Error(`${file}:${at + 1} must have a test file and a seed, not ${JSON.stringify(line)}`);
    return [{ path, seed: Number(seed) }];
  });
}

export function addFailed(file: string, { path, seed }: FailedSeed): void {
  if (!readFailed(file).some((known) => known.path === path && known.seed === seed))
    appendFileSync(file, `${path} ${seed}\n`);
}
