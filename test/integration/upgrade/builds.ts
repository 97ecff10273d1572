import { execFileSync } from 'node:child_process';
import { mkdirSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import type { LedgerClient } from '../../../src/index.ts';

const ROOT = resolve(import.meta.dirname, '../../..');

/** A release whose data this one can read, and that can run in the same group during an upgrade. */
export interface Release {
  /** Of its files in builds/. */
  readonly name: string;
  /** The newest feature level that it supports. */
  readonly level: number;
}

/** Commit 33f687c. */
export const FIRST_RELEASE: Release = { name: 'level-6', level: 6 };
/** Commit af1efb57. */
export const SECOND_RELEASE: Release = { name: 'level-7', level: 7 };
/** Commit 8dec11c3. */
export const THIRD_RELEASE: Release = { name: 'level-8', level: 8 };
/** Commit 9034037a. */
export const FOURTH_RELEASE: Release = { name: 'level-9', level: 9 };
/** Commit 0bc96e5c. */
export const FIFTH_RELEASE: Release = { name: 'level-10', level: 10 };
/** Commit b752791e. */
export const SIXTH_RELEASE: Release = { name: 'level-11', level: 11 };
/** Commit c8cde8eb. */
export const SEVENTH_RELEASE: Release = { name: 'level-12', level: 12 };
/** Commit 5eba3c1a. */
export const EIGHTH_RELEASE: Release = { name: 'level-13', level: 13 };
export const RELEASES: readonly Release[] = [
  FIRST_RELEASE,
  SECOND_RELEASE,
  THIRD_RELEASE,
  FOURTH_RELEASE,
  FIFTH_RELEASE,
  SIXTH_RELEASE,
  SEVENTH_RELEASE,
  EIGHTH_RELEASE,
];

/** An unpacked build of an earlier commit (see README.md). */
export interface PinnedBuild {
  /** Path of its command line program. */
  readonly program: string;
  /** Path of its public client module. */
  readonly client: string;
}

/** Unpacks a build below `dir`. Its dependencies come from this checkout. */
export function unpackBuild({ name }: Release, dir: string): PinnedBuild {
  const into = join(dir, name);
  mkdirSync(into);
  execFileSync('tar', ['-xzf', join(import.meta.dirname, 'builds', `${name}.tar.gz`), '-C', into]);
  symlinkSync(join(ROOT, 'node_modules'), join(into, 'node_modules'));
  const dist = join(into, 'package', 'dist');
  return { program: join(dist, 'cli', 'main.js'), client: join(dist, 'index.js') };
}

/** Node loads the client, as for its users, instead of the test runner, which would transform it. */
export function clientOf({ client }: PinnedBuild): typeof LedgerClient {
  return (createRequire(import.meta.url)(client) as { LedgerClient: typeof LedgerClient }).LedgerClient;
}

/**
 * Unpacks a data directory of the release, whose replica was killed with SIGKILL. From level 8 on, `archive` and its
 * key lie beside it.
 * @returns its path
 */
export function unpackData({ name }: Release, dir: string): string {
  execFileSync('tar', ['-xzf', join(import.meta.dirname, 'builds', `${name}-data.tar.gz`), '-C', dir]);
  return join(dir, 'data');
}

/** The environment of a replica whose wall clock is ahead by so much. */
export function shiftedClock(shiftMs: number): Record<string, string> {
  const program = `const { now } = Date; Date.now = () => now() + ${shiftMs};`;
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(program)}` };
}

/** This checkout's own program. */
export const TODAYS_PROGRAM = join(ROOT, 'src', 'cli', 'main.ts');
