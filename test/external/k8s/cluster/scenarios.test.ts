import { beforeAll, describe } from 'vitest';
import { ROOT } from '../tools.ts';
import { backupAndRestore } from './backup.ts';
import { heldLevel } from './held-level.ts';
import { badUpgrade, firstRelease, lateRollback, secureRelease } from './helm.ts';
import { Load } from './load.ts';
import { openRelease } from './open-release.ts';
import { Operations } from './operations.ts';
import { secureClientOutside } from './outside.ts';
import { runbook } from './runbook.ts';
import { securedLater, secureProduction } from './security.ts';
import { PATIENCE_MS, Shell } from './shell.ts';
import { Site } from './site.ts';
import { twoSites } from './standby.ts';
import { subchart } from './subchart.ts';

/** Scenarios mostly wait for pods, so several sequences of them run side by side, in separate namespaces. */
describe('on Kubernetes', () => {
  beforeAll(async () => {
    const labels = "kubectl get nodes -o 'jsonpath={.items[*].metadata.labels.topology\\.kubernetes\\.io/zone}'";
    const zones = new Set((await new Shell(labels, ROOT).done).split(' '));
    if (zones.size < 3)
      throw new Error(
        'the cluster needs nodes in three zones (topology.kubernetes.io/zone): see test/external/k8s/README.md',
      );
  }, PATIENCE_MS);

  const operations = new Operations(new Site('operations').use());

  describe('side by side', () => {
    sequence('operations', () => operations.onPods());
    sequence('secrets', () => {
      describe('an open release', () => openRelease(new Site('open').use()));
      describe('other secrets', () => securedLater(new Site('secrets').use()));
    });
    sequence('definitions', () => {
      describe('subchart', () => subchart(new Site('subchart').use()));
      describe('a held level', () => heldLevel(new Site('held').use()));
    });
    sequence('recovery', () => {
      backupAndRestore();
      describe('a bad upgrade', () => badUpgrade(new Site('rollback').use()));
      describe('a late rollback', () => lateRollback(new Site('late-rollback').use()));
    });
    sequence('installations', () => {
      describe('a first installation with Helm', () => firstRelease(new Site('helm').use()));
      describe('Helm with security', () => secureRelease(new Site('helm-secure').use()));
      describe('secure', () => {
        const site = new Site('secure').use();
        secureProduction(site);
        secureClientOutside(site);
      });
      describe('dev', () => development(new Site('dev').use()));
    });
  });

  describe('alone', () => {
    twoSites();
    operations.onNodes();
    operations.onGroups();
  });
});

/** A suite that runs beside its siblings, and whose own tests run in order. */
function sequence(title: string, define: () => void): void {
  describe(title, { concurrent: true }, () => {
    describe('in order', { concurrent: false }, define);
  });
}

function development(site: Site): void {
  site.scenario('the overlay for development serves', async () => {
    await site.run(runbook('kubernetes.md', 'Install with an overlay')(0).replace('overlays/prod', 'overlays/dev'));
    await site.settled(1);
    await Load.start(site);
  });
}
