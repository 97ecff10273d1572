import { execFile } from 'node:child_process';
import { cpSync, realpathSync, renameSync, writeFileSync } from 'node:fs';
import { devNull } from 'node:os';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { parseAllDocuments } from 'yaml';
import { tempDisk } from '../../tools/support/temp-disk.ts';
import { isConfigMap, type KubeObject } from './objects.ts';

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

/** @returns the objects of a user's overlay, which adds one of k8s/components to one of k8s/overlays */
export function objectsWith(overlay: string, component: string): Promise<KubeObject[]> {
  const { directory } = tempDisk();
  const k8s = relative(realpathSync(directory), join(ROOT, 'k8s'));
  const kustomization = { resources: [`${k8s}/overlays/${overlay}`], components: [`${k8s}/components/${component}`] };
  writeFileSync(join(directory, 'kustomization.yaml'), JSON.stringify(kustomization));
  return objectsOf(directory);
}

/** Like `helmTemplate`, with the choice of logins that the chart demands without a cluster. Flags can replace it. */
export function chartObjects(flags = '', release?: string, chart?: string): Promise<KubeObject[]> {
  return helmTemplate(`--set settings.clientAccess=enforce ${flags}`, release, chart);
}

/** `helm template` prints no notes, so a copy of the chart has them in a ConfigMap. */
export async function notesOf(flags: string): Promise<string | undefined> {
  const chart = tempDisk().directory;
  cpSync(join(ROOT, 'k8s'), chart, { recursive: true });
  renameSync(join(chart, 'templates/NOTES.txt'), join(chart, 'notes'));
  const data = '{ text: {{ tpl (.Files.Get "notes") . | toJson }} }';
  writeFileSync(join(chart, 'templates/notes.yaml'), `kind: ConfigMap\nmetadata: { name: notes }\ndata: ${data}\n`);

  const objects = await chartObjects(flags, 'ledgermq', chart);
  return objects.filter(isConfigMap).find(({ metadata }) => metadata.name === 'notes')?.data?.['text'];
}

/**
 * @returns the objects of a release of the chart, in the namespace `ledgermq`.
 * @param flags of `helm template`, separated by spaces
 */
export function helmTemplate(flags: string, release = 'ledgermq', chart = './k8s'): Promise<KubeObject[]> {
  return rendered('helm', [
    'template',
    release,
    chart,
    '--namespace',
    'ledgermq',
    ...flags.split(' ').filter((word) => word !== ''),
  ]);
}
