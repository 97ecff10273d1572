import { execFile } from 'node:child_process';
import { devNull } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parseAllDocuments } from 'yaml';
import type { KubeObject } from './objects.ts';

export const ROOT = join(import.meta.dirname, '../../..');
const MAX_OUTPUT_BYTES = 16 * 1024 * 1024;

/** Runs a program that prints manifests. It gets no kubeconfig, so it reaches no cluster. */
async function rendered(program: string, words: readonly string[]): Promise<KubeObject[]> {
  const env = { PATH: process.env['PATH'], HOME: process.env['HOME'], KUBECONFIG: devNull };
  const { stdout } = await promisify(execFile)(program, words, { cwd: ROOT, env, maxBuffer: MAX_OUTPUT_BYTES });
  return parseObjects(stdout);
}

export function parseObjects(text: string): KubeObject[] {
  return parseAllDocuments(text).flatMap((document) => {
    if (document.errors.length > 0) throw document.errors[0];
    return (document.toJS() as KubeObject | null) ?? [];
  });
}

/**
 * @returns the objects that `kubectl apply -k` would send.
 * @param kustomization directory, relative to the repository
 */
export function objectsOf(kustomization: string): Promise<KubeObject[]> {
  return rendered('kubectl', ['kustomize', kustomization]);
}

/**
 * @returns the objects of a release of the chart, in the namespace `ledgermq`.
 * @param flags of `helm template`, separated by spaces
 */
export function chartObjects(flags = '', release = 'ledgermq', chart = './k8s'): Promise<KubeObject[]> {
  return rendered('helm', [
    'template',
    release,
    chart,
    '--namespace',
    'ledgermq',
    ...flags.split(' ').filter((word) => word !== ''),
  ]);
}
