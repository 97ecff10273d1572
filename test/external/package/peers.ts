import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import manifest from '../../../package.json' with { type: 'json' };
import { Project } from './projects.ts';

type Peer = keyof typeof manifest.peerDependencies;

/** The lowest version that the package's range for this peer admits. */
export function lowestVersionOf(peer: Peer): string {
  const range = manifest.peerDependencies[peer];
  const version = /^>=(\d+\.\d+\.\d+)/.exec(range)?.[1];
  if (version === undefined) throw new Error(`the range ${range} of ${peer} must begin as in >=1.2.3`);
  return version;
}

/** Installs a version of a package for the running test, and loads it. */
export async function loadVersion<Module>(name: string, version: string): Promise<Module> {
  const project = new Project(mkdtempSync(join(tmpdir(), 'ledgermq-peer-')));
  onTestFinished(() => rmSync(project.dir, { recursive: true }));
  await project.install(`${name}@${version}`);
  return createRequire(project.path('package.json'))(name);
}

export const loadLowest = <Module>(peer: Peer): Promise<Module> => loadVersion(peer, lowestVersionOf(peer));
