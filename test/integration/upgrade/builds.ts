import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll } from 'vitest';
import type { LedgerClient } from '../../../src/index.ts';
import { unpack } from './pinned-files.ts';

const ROOT = resolve(import.meta.dirname, '../../..');

/** A release whose data this one opens. */
export interface Release {
  /** Of its files in builds/. */
  readonly name: string;
  /** The newest feature level that it supports. */
  readonly level: number;
}

const releaseOf = (level: number): Release => ({ name: `level-${level}`, level });

export const RELEASES: readonly Release[] = [6, 7, 8, 9, 10, 11, 12, 13, 14].map(releaseOf);

// Only these releases have a pinned build.
/** 0.1.0, whose state machine is the model of today's. */
export const FIRST_RELEASE = releaseOf(6);
/** 0.3.0 */
export const FOURTH_RELEASE = releaseOf(9);
/** 0.7.0 */
export const EIGHTH_RELEASE = releaseOf(13);
/** 0.8.0, the only one whose programs must work with today's. */
export const NINTH_RELEASE = releaseOf(14);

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
  unpack(name, into);
  symlinkSync(join(ROOT, 'node_modules'), join(into, 'node_modules'));
  const dist = join(into, 'package', 'dist');
  return { program: join(dist, 'cli', 'main.js'), client: join(dist, 'index.js') };
}

/** Unpacks builds for all tests of a file. */
export function buildsForTests<const Releases extends readonly Release[]>(
  ...releases: Releases
): { [At in keyof Releases]: PinnedBuild } {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-builds-'));
  afterAll(() => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  return releases.map((release) => unpackBuild(release, dir)) as { [At in keyof Releases]: PinnedBuild };
}

/** Raises the feature level with the build's own command. */
export function raiseWith({ program }: PinnedBuild, endpoints: readonly string[], level: number): void {
  execFileSync(process.execPath, [
    program,
    'cluster',
    'upgrade',
    '--level',
    `${level}`,
    '--endpoint',
    endpoints.join(),
  ]);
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
  unpack(`${name}-data`, dir);
  return join(dir, 'data');
}

/** The environment of a replica whose wall clock is ahead by so much. */
export function shiftedClock(shiftMs: number): Record<string, string> {
  const program = `const { now } = Date; Date.now = () => now() + ${shiftMs};`;
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(program)}` };
}

/** This checkout's own program. */
export const TODAYS_PROGRAM = join(ROOT, 'src', 'cli', 'main.ts');
