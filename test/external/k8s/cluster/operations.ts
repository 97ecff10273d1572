import { cpSync } from 'node:fs';
import { expect } from 'vitest';
import { VERSION } from '../../../../src/base/version.ts';
import { Load } from './load.ts';
import { editOverlay, fitOverlay, patchSets } from './overlay.ts';
import { runbook } from './runbook.ts';
import { until } from './shell.ts';
import { nameOf, type Site, secondsSince } from './site.ts';

const APPLY = runbook('kubernetes-operating.md', 'Apply a change')(0);
const scale = runbook('kubernetes-operating.md', 'Scale by hand');

/** The life of one broker group of `prod`, under load. Each scenario continues where the previous one ended. */
export class Operations {
  readonly #site: Site;
  #load!: Load;

  constructor(site: Site) {
    this.#site = site;
  }

  /** Defines the scenarios that stay within the site's namespace. */
  onPods(): void {
    const site = this.#site;
    site.scenario('deploy the released build', () => this.#deploy());
    site.scenario('roll out this build', () => this.#rollOut());
    site.scenario('the preStop hook transfers leadership', async () => {
      await expectHookTransfers(site, 3);
      return this.#load.check();
    });
    site.scenario('delete the pod of the leader', async () => this.#deletePods(await site.settled(3)));
    site.scenario('delete all pods', async () => {
      // This client loses the broker that relays its connections, too.
      const relayed = await Load.start(site, 'relayed', { LEDGERMQ_RELAY: 'always' });
      const measured = `${await this.#deletePods('-l app.kubernetes.io/component=broker')}; relayed: ${await relayed.check()}`;
      await relayed.stop();
      return measured;
    });
    site.scenario('replace a volume', () => this.#replaceVolume('ledgermq-a-1'));
    site.scenario('scale from three replicas to five, and back', () => this.#scale());
    site.scenario('replace the StatefulSet around its pods, for larger volumes', () => this.#replaceSet());
  }

  /** Defines the scenarios that take nodes away from all namespaces. */
  onNodes(): void {
    this.#site.scenario('drain a node', () => this.#drain());
    this.#site.scenario('lose a zone', () => this.#loseZone());
  }

  /** Defines the last scenario, which moves the keys of the load. */
  onGroups(): void {
    this.#site.scenario('add a group, and remove it', () => this.#addAndRemoveGroup());
  }

  async #deploy(): Promise<void> {
    const site = this.#site;
    await fitOverlay(site, ['a']);
    // Five replicas, or three without a zone, would need more than three nodes. The spread over zones still applies.
    patchSets(site, '/spec/template/spec/affinity');
    editOverlay(site, (prod) => {
      prod.images = [{ name: 'ledgermq', newTag: 'released' }];
    });
    await site.run(runbook('kubernetes.md', 'Install with an overlay')(0));
    await site.settled(3);
    expect(await site.ledgermq('--version')).not.toContain(VERSION);
    expect(new Set((await site.pods()).map(({ spec }) => spec.nodeName)).size).toBe(3);
    this.#load = await Load.start(site);
  }

  async #rollOut(): Promise<string> {
    const site = this.#site;
    const data = await site.incarnations();
    editOverlay(site, (prod) => delete prod.images);
    const startedMs = performance.now();
    await site.run(APPLY);
    const duration = secondsSince(startedMs);
    await site.settled(3);
    for (const pod of await site.pods())
      expect(await site.kubectl(`exec ${nameOf(pod)} -- ledgermq --version`)).toContain(VERSION);
    expect(await site.incarnations()).toEqual(data);
    // Before Kubernetes 1.35, pods have the label only with a feature gate.
    for (const { metadata } of await site.pods()) {
      const zone = await site.kubectl(`exec ${metadata.name} -- printenv LEDGERMQ_ZONE`);
      expect(zone.trim()).toBe(metadata.labels['topology.kubernetes.io/zone'] ?? '');
    }
    return `rollout ${duration}, ${await this.#load.check()}`;
  }

  async #deletePods(which: string): Promise<string> {
    const data = await this.#site.incarnations();
    await this.#site.kubectl(`delete pod ${which}`);
    await this.#site.settled(3);
    expect(await this.#site.incarnations()).toEqual(data);
    return this.#load.check();
  }

  /** @param before ids of the data directories, if a pod cannot be asked any more */
  async #replaceVolume(pod: string, before?: readonly string[]): Promise<string> {
    const site = this.#site;
    const data = before ?? (await site.incarnations());
    await site.run(runbook('kubernetes-operating.md', 'Replace a volume')(0).replaceAll('ledgermq-a-1', pod));
    await site.settled(3);
    const changed = (await site.incarnations()).flatMap((id, ordinal) =>
      id === data[ordinal] ? [] : [`ledgermq-a-${ordinal}`],
    );
    expect(changed).toEqual([pod]);
    await until('identical replicas', () => site.ledgermq('verify').then(() => true));
    return this.#load.check();
  }

  async #scale(): Promise<string> {
    const site = this.#site;
    const [pods, claims] = [await site.podIds(), await site.claims()];
    await site.run(scale(0));
    await site.settled(5);
    await site.run(scale(1));
    await site.settled(3);
    expect([await site.podIds(), await site.claims()]).toEqual([pods, claims]);
    return this.#load.check();
  }

  async #addAndRemoveGroup(): Promise<string> {
    const site = this.#site;
    const [pods, claims] = [await site.podIds(), await site.claims()];
    cpSync(site.path('k8s/overlays/prod/group-c'), site.path('k8s/overlays/prod/group-d'), { recursive: true });
    site.edit('k8s/overlays/prod/group-d/kustomization.yaml', (text) => text.replaceAll(/(: |=|-)c\b/g, '$1d'));
    editOverlay(site, (prod) => prod.resources.push('group-d'));
    await site.run(APPLY);
    await site.knowsGroups(2);
    await site.run(runbook('kubernetes-operating.md', 'Add or remove a broker group')(0));
    await until('messages in group d', async () => {
      const { queues } = JSON.parse(await site.ledgermq('topic describe orders --json')) as {
        queues: { brokerName: string; maxOffset: number }[];
      };
      return queues.some(({ brokerName, maxOffset }) => brokerName === 'd' && maxOffset > 0);
    });
    // The second command is refused until the group's messages are consumed.
    await until('the removal of group d', () => site.run(scale(2)).then(() => true));
    editOverlay(site, (prod) => prod.resources.pop());
    await site.run(scale(3));
    await site.settled(3);
    expect([await site.podIds(), await site.claims()]).toEqual([pods, claims]);
    await site.knowsGroups(1);
    return this.#load.check({ keysMoved: true });
  }

  async #replaceSet(): Promise<string> {
    const site = this.#site;
    const pods = await site.podIds();
    patchSets(site, '/spec/volumeClaimTemplates/0/spec/resources/requests/storage', '3Gi');
    // The block before it grows the existing volumes, which needs a CSI driver.
    const [deleteSet = ''] = runbook('kubernetes-operating.md', 'Larger volumes')(1).split('\n');
    await site.run(`${deleteSet}\n${APPLY}`);
    expect(await site.kubectl("get statefulset ledgermq-a -o 'jsonpath={..requests.storage}'")).toBe('3Gi');
    await site.settled(3);
    expect(await site.podIds()).toEqual(pods);
    return this.#load.check();
  }

  /** @returns a broker that does not share its zone with the load, and another broker */
  async #victim(): Promise<{ pod: string; node: string; zone: string; other: string }> {
    const site = this.#site;
    const zoneOf = (node = ''): Promise<string> =>
      site.kubectl(`get node ${node} -o 'jsonpath={.metadata.labels.topology\\.kubernetes\\.io/zone}'`);
    const ofLoad = await zoneOf(await site.kubectl(`get pod ${this.#load.pod} -o 'jsonpath={.spec.nodeName}'`));
    for (const { metadata, spec } of await site.pods()) {
      const zone = await zoneOf(spec.nodeName);
      const other = metadata.name === 'ledgermq-a-0' ? 'ledgermq-a-1' : 'ledgermq-a-0';
      if (zone !== ofLoad) return { pod: metadata.name, node: spec.nodeName as string, zone, other };
    }
    throw new Error('all brokers are in one zone');
  }

  async #drain(): Promise<string> {
    const site = this.#site;
    const [data, { pod, node, other }] = [await site.incarnations(), await this.#victim()];
    const block = (index: number): string =>
      runbook('kubernetes-operating.md', 'Take a node out')(index).replaceAll('NODE', node);
    const [drain = '', uncordon = ''] = block(0).split('\n');
    try {
      await site.run(drain);
      await until(`${pod} to wait for its node`, () => this.#isPending(pod));
      const eviction = JSON.stringify({ apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name: other } });
      const evict = `echo '${eviction}' | kubectl create --raw /api/v1/namespaces/${site.namespace}/pods/${other}/eviction -f -`;
      expect(await site.refusal(evict)).toContain('disruption budget');
      await this.#load.check();
      // The commands for a node that died, and for its return.
      await site.run(`${block(1)}\n${block(2)}`);
    } finally {
      await site.run(uncordon);
    }
    await site.settled(3);
    expect(await site.incarnations()).toEqual(data);
    return this.#load.check();
  }

  async #loseZone(): Promise<string> {
    const site = this.#site;
    const [data, { pod, node, zone }] = [await site.incarnations(), await this.#victim()];
    const [taint = ''] = runbook('kubernetes-operating.md', 'A zone is lost')(0).replaceAll('ZONE', zone).split('\n');
    await site.run(taint);
    try {
      await until(`${pod} to wait for its zone`, () => this.#isPending(pod));
      const measured = await this.#replaceVolume(pod, data);
      expect((await site.pods()).map(({ spec }) => spec.nodeName)).not.toContain(node);
      expect(await site.refusal('kubectl -n ledgermq exec ledgermq-a-0 -- ledgermq cluster check')).toMatch(
        /share a (machine|zone)/,
      );
      return measured;
    } finally {
      await site.run(`${taint}-`);
    }
  }

  async #isPending(pod: string): Promise<boolean> {
    return (await this.#site.kubectl(`get pod ${pod} -o 'jsonpath={.status.phase}'`)) === 'Pending';
  }
}

/**
 * Runs the command of the preStop hook in the leader's pod. In a deletion its failure would not show: SIGTERM hands
 * over, too.
 */
export async function expectHookTransfers(site: Site, brokers: number): Promise<void> {
  const hook = await site.kubectl("get pod ledgermq-a-0 -o 'jsonpath={..preStop.exec.command[2]}'");
  // The pod may lose leadership by itself before the command arrives, and then has nothing to transfer.
  await until('the hook to transfer leadership', async () => {
    const leader = await site.settled(brokers);
    await site.run(`kubectl -n ledgermq exec ${leader} -- sh -c "$HOOK"`, { HOOK: hook.replace(/; sleep \d+$/, '') });
    return (await site.kubectl(`logs ${leader}`)).includes('"transfer asked for"');
  });
}
