import { parse, stringify } from 'yaml';
import type { Site } from './site.ts';

export interface Kustomization {
  resources: string[];
  patches: object[];
  images?: { name: string; newTag: string }[];
  replicas?: { name: string; count: number }[];
}

/** Edits the site's copy of `prod`, as an operator edits an overlay. */
export function editOverlay(site: Site, change: (prod: Kustomization) => void): void {
  site.edit('k8s/overlays/prod/kustomization.yaml', (text) => {
    const prod = parse(text) as Kustomization;
    change(prod);
    return stringify(prod);
  });
}

/** Changes a field of all StatefulSets. @param value undefined removes the field */
export function patchSets(site: Site, path: string, value?: unknown): void {
  const patch = stringify([value === undefined ? { op: 'remove', path } : { op: 'replace', path, value }]);
  editOverlay(site, (prod) => prod.patches.push({ target: { kind: 'StatefulSet' }, patch }));
}

/** Fits `prod` to small nodes, and to the default storage class of a cluster that lacks the class `ledgermq`. */
export async function fitOverlay(site: Site, groups: readonly string[]): Promise<void> {
  editOverlay(site, (prod) => {
    prod.resources = groups.map((group) => (group === 'a' ? '../../base' : `group-${group}`));
  });
  patchSets(site, '/spec/template/spec/containers/0/resources', {
    requests: { cpu: '100m', memory: '128Mi' },
    limits: { memory: '1Gi' },
  });
  patchSets(site, '/spec/volumeClaimTemplates/0/spec/resources/requests/storage', '2Gi');
  if ((await site.kubectl('get storageclass ledgermq --ignore-not-found')) !== '') return;
  patchSets(site, '/spec/volumeClaimTemplates/0/spec/storageClassName');
  patchSets(site, '/spec/volumeClaimTemplates/0/spec/accessModes', ['ReadWriteOnce']);
}
