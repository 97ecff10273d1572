import { readFileSync } from 'node:fs';
import { expect } from 'vitest';
import { Load } from './load.ts';
import { expectHookTransfers } from './operations.ts';
import { fitOverlay } from './overlay.ts';
import { runbook } from './runbook.ts';
import { until } from './shell.ts';
import { nameOf, type Site, secondsSince } from './site.ts';

const certificate = runbook('kubernetes.md', 'Create the certificate');
const users = runbook('kubernetes.md', 'Create users');
const INSTALL = runbook('kubernetes.md', 'Install with an overlay')(0);
const SECRETS = runbook('kubernetes.md', 'Create the secrets by hand')(0);

const withOverlay = (script: string, overlay: string): string => script.replace('overlays/prod', `overlays/${overlay}`);

/** Makes a CA, the brokers' certificate, and its secret. */
export async function makeCertificate(site: Site): Promise<void> {
  await site.run([0, 1, 2].map(certificate).join('\n'));
}

/** Creates the topic `orders` and the user `shop`. @returns the user's password */
export async function makeUser(site: Site): Promise<string> {
  await site.run(users(0));
  return readFileSync(site.path('shop.password'), 'utf8').trim();
}

export function adminPasswordOf(site: Site): Promise<string> {
  return site.kubectl("get secret ledgermq-admin -o 'jsonpath={.data.password}' | base64 -d");
}

export async function expectLoginRequired(site: Site): Promise<void> {
  const anonymous =
    'kubectl -n ledgermq exec ledgermq-a-0 -- env -u LEDGERMQ_USER -u LEDGERMQ_PASSWORD_FILE ledgermq topic list';
  expect(await site.refusal(anonymous)).toMatch(/log ?in/);
}

/** `secure` with its three groups. */
export function secureProduction(site: Site): void {
  site.scenario('secure production', async () => {
    await fitOverlay(site, ['a', 'b', 'c']);
    await site.run(`kubectl create namespace ${site.namespace}\n${SECRETS}`);
    await makeCertificate(site);
    await site.run(withOverlay(INSTALL, 'secure'));
    await site.knowsGroups(3);
    const load = await Load.startWithTls(site, await makeUser(site));
    await expectLoginRequired(site);
    for (const name of ['ledgermq', `ledgermq.${site.namespace}`, `ledgermq.${site.namespace}.svc.cluster.local`])
      expect(await site.ledgermq(`topic list --endpoint wss://${name}:7460`)).toContain('orders');
    await expectHookTransfers(site, 9);
    return load.check();
  });
}

/** One group of `prod` gets other secrets and TLS, under load. */
export function securedLater(site: Site): void {
  let load: Load;

  site.scenario('change the peer secret', async () => {
    await fitOverlay(site, ['a']);
    await site.run(INSTALL);
    await site.settled(3);
    load = await Load.start(site, 'plain');
    const secret = async (): Promise<object> =>
      JSON.parse(await site.kubectl("get secret ledgermq-peers -o 'jsonpath={.data}'")) as object;
    const former = await secret();
    const durations: string[] = [];
    for (const step of [0, 1, 2].map(runbook('kubernetes-operating.md', 'Another peer secret'))) {
      const startedMs = performance.now();
      await site.run(`${step}\n${runbook('kubernetes-operating.md', 'Restart')(0)}`);
      durations.push(secondsSince(startedMs));
      await site.settled(3);
    }
    expect(Object.keys(await secret())).toEqual(['secret']);
    expect(await secret()).not.toEqual(former);
    return `rollouts ${durations.join(', ')}; ${await load.check()}`;
  });

  site.scenario('turn TLS on with overlays', async () => {
    const apply = runbook('kubernetes-operating.md', 'Apply a change')(0);
    await site.run(SECRETS);
    await makeCertificate(site);
    await site.run(withOverlay(apply, 'tls-optional'));
    await site.settled(3);
    await expectLoginRequired(site);
    const plain = load;
    load = await Load.startWithTls(site, await makeUser(site));
    await plain.check();
    await plain.stop();
    await site.run(withOverlay(apply, 'secure'));
    await site.settled(3);
    await expectLoginRequired(site);
    return load.check();
  });

  site.scenario('renew the certificate', async () => {
    const pods = await site.pods();
    const loaded = (): Promise<number[]> =>
      Promise.all(
        pods.map(async (pod) => (await site.kubectl(`logs ${nameOf(pod)}`)).split('"certificate loaded"').length),
      );
    const before = await loaded();
    await site.run(`${certificate(1)}\n${runbook('kubernetes-operating.md', 'Renew a certificate')(0)}`);
    await until('all brokers to load it', async () =>
      (await loaded()).every((count, at) => count > (before[at] as number)),
    );
    await site.settled(3);
    return load.check();
  });
}
