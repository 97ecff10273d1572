import { writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import { Load } from './load.ts';
import { clientsOutside, otherClients } from './outside.ts';
import { runbook } from './runbook.ts';
import { adminPasswordOf, expectLoginRequired, makeCertificate } from './security.ts';
import { until } from './shell.ts';
import type { Site } from './site.ts';

const firstCluster = runbook('kubernetes.md', 'A first cluster');
const TEST = 'helm test ledgermq -n ledgermq --logs';

/** @returns the commands that the chart names when it refuses an upgrade */
async function stepsFor(site: Site, upgrade: string): Promise<string> {
  const refusal = await site.refusal(upgrade);
  expect(refusal).toContain('nothing was changed');
  return refusal.slice(refusal.indexOf('\n#'));
}

/** A release without values, by the manual's first page on Kubernetes. */
export function firstRelease(site: Site): void {
  let load: Load;
  let passwords: { readonly admin: string; readonly shop: string };

  site.scenario('helm install without values requires logins, and the notes create a user', async () => {
    const output = await site.run(firstCluster(0));
    expect(output).toContain('hello from helm-test');
    expect(await site.ledgermq('topic list')).not.toContain('helm-test');
    await site.settled(3);
    await expectLoginRequired(site);

    const commands = output.match(/^ {2}(kubectl|\(umask) .*$/gm) ?? [];
    await site.run([...new Set(commands)].join('\n'));
    const shop = await site.kubectl("get secret shop -o 'jsonpath={.data.password}' | base64 -d");
    passwords = { admin: await adminPasswordOf(site), shop };
    load = await Load.startAsShop(site, shop);
  });

  clientsOutside(site);

  site.scenario('helm upgrade refuses to scale, and its steps lead to five replicas and back', async () => {
    const secret = (): Promise<string> => site.kubectl("get secret ledgermq-peers -o 'jsonpath={.data}'");
    const before = [await site.podIds(), await site.claims(), await secret()];
    for (const replicas of [5, 3]) {
      const upgrade = runbook(
        'kubernetes-operating.md',
        'Change the number of replicas',
      )(0).replace('replicas=5', `replicas=${replicas}`);
      await site.run(await stepsFor(site, upgrade));
      await site.run(upgrade);
      await site.settled(replicas);
    }
    expect([await site.podIds(), await site.claims(), await secret()]).toEqual(before);
    return load.check();
  });

  site.scenario('TLS is turned on without a failed send, and the password of admin stays', async () => {
    const turnOn = runbook('kubernetes.md', 'Turn TLS on');
    await makeCertificate(site);
    expect(await site.refusal(turnOn(0).replace(',security.optional=true', ''))).toContain('security.optional=true');
    await site.run(turnOn(0));
    await site.settled(3);
    await expectLoginRequired(site);
    const plain = await load.check();
    await load.stop();

    // The next load numbers its messages from 0 again, so it needs an empty topic.
    await site.ledgermq('topic delete orders');
    await site.ledgermq('topic create orders --queues 4');
    load = await Load.startWithTls(site, passwords.shop);
    await site.run(turnOn(1));
    await site.settled(3);
    expect(await adminPasswordOf(site)).toBe(passwords.admin);
    expect(await site.run(TEST)).toContain('hello from helm-test');
    return `without TLS: ${plain}; with TLS: ${await load.check()}`;
  });

  otherClients(site);
}

/**
 * A release whose upgrade has a setting with which no broker starts. It has ids as on OpenShift, and its secrets are
 * from the chart's Job.
 */
export function badUpgrade(site: Site): void {
  site.scenario('a wrong setting stops only one pod, and helm rollback brings it back', async () => {
    await secretFromJob(site);
    const ids = 'openShift=true,podSecurityContext.runAsUser=1000660000,podSecurityContext.fsGroup=1000660000';
    await site.run(`helm install ledgermq ./k8s -n ledgermq --wait --timeout 10m --set ${ids}`);
    // With access to Kubernetes, the chart needs neither the Job nor its role.
    expect(await site.run('helm get hooks ledgermq -n ledgermq')).not.toContain('kind: Role');
    const load = await Load.start(site);
    const untouched = async () => [
      (await site.podIds()).slice(0, 2),
      await site.kubectl("get configmap ledgermq-a -o 'jsonpath={.data}'"),
    ];
    const before = await untouched();
    const crash = () =>
      until('the last pod to refuse the setting', async () =>
        /MAX_MESSAGE_BYTES/.test(await site.kubectl('logs ledgermq-a-2')),
      );
    const partition = (at: number) =>
      site.kubectl(
        `patch statefulset ledgermq-a -p '{"spec":{"updateStrategy":{"rollingUpdate":{"partition":${at}}}}}'`,
      );

    const upgrade = 'helm upgrade ledgermq ./k8s -n ledgermq --reset-then-reuse-values --set';
    expect(await site.refusal(`${upgrade} fullnameOverride=other`)).toContain('Set fullnameOverride=ledgermq');
    await site.run(`${upgrade} settings.maxMessageBytes=plenty`);
    await crash();
    // A pod of the former revision starts, although the release has the wrong setting.
    await partition(3);
    await site.kubectl('delete pod ledgermq-a-2');
    await site.settled(3);
    await partition(0);
    await crash();

    await site.run(runbook('kubernetes-operating.md', 'A bad upgrade')(0));
    await site.settled(3);
    expect(await untouched()).toEqual(before);
    return load.check();
  });
}

/** A release that is rolled back to an older image after its feature level has risen. */
export function lateRollback(site: Site): void {
  site.scenario('a late rollback stops only one pod, and the newer image brings it back', async () => {
    const forward = runbook('kubernetes-operating.md', 'A rollback after the level has risen')(0);
    await site.run('helm install ledgermq ./k8s -n ledgermq --create-namespace --wait --timeout 10m');
    const load = await Load.start(site);
    const untouched = (await site.podIds()).slice(0, 2);
    await site.run('helm upgrade ledgermq ./k8s -n ledgermq --set image.tag=released');
    await until(
      'the older image to crash',
      async () => ((await site.pods())[2]?.status.containerStatuses?.[0]?.restartCount ?? 0) > 0,
    );
    await site.run(forward);
    await site.settled(3);
    expect((await site.podIds()).slice(0, 2)).toEqual(untouched);
    return load.check();
  });
}

/** Applies the secrets of a rendering without access to Kubernetes twice, as Argo CD does at each sync. */
async function secretFromJob(site: Site): Promise<void> {
  await site.run(`kubectl create namespace ${site.namespace}`);
  const sync = `
    helm template ledgermq ./k8s -n ledgermq --set settings.clientAccess=enforce --show-only templates/secrets.yaml >secrets.yaml
    kubectl apply -f secrets.yaml >&2
    kubectl -n ledgermq wait --for=condition=Complete job/ledgermq-secrets --timeout=5m >&2
    kubectl delete -f secrets.yaml >&2
    kubectl -n ledgermq get secret ledgermq-peers -o 'jsonpath={.data.secret}' | base64 -d
    kubectl -n ledgermq get secret ledgermq-admin -o 'jsonpath={.data.password}' | base64 -d`;
  const secrets = await site.run(sync);
  expect(secrets).toHaveLength(2 * 64);
  expect(await site.run(sync)).toBe(secrets);
}

/** A release with security and two groups of one replica. */
export function secureRelease(site: Site): void {
  site.scenario('helm install with security, and helm test', async () => {
    const values = {
      definitions: { users: [{ name: 'shop', passwordFile: '/passwords/shop' }] },
      extra: {
        volumes: [{ name: 'passwords', secret: { secretName: 'passwords', defaultMode: 0o440 } }],
        volumeMounts: [{ name: 'passwords', mountPath: '/passwords' }],
      },
    };
    writeFileSync(site.path('users.json'), JSON.stringify(values));
    await site.run(
      "helm install ledgermq ./k8s -n ledgermq --create-namespace --set 'security.enabled=true,replicas=1,groups={a,b}' -f users.json",
    );
    await site.kubectl('create secret generic passwords --from-literal=shop="$(openssl rand -hex 16)"');
    await makeCertificate(site);
    await site.settled(2);
    await site.knowsGroups(2);
    await site.kubectl('wait --for=condition=Complete job -l app.kubernetes.io/component=definitions --timeout=5m');
    await site.kubectl(
      'exec ledgermq-a-0 -- env LEDGERMQ_USER=shop LEDGERMQ_PASSWORD_FILE=/passwords/shop ledgermq topic list',
    );
    expect(await site.run(TEST)).toContain('hello from helm-test');
  });

  site.scenario('helm upgrade refuses to drop a group, and its steps remove it', async () => {
    const pods = await site.podIds();
    const upgrade = `${runbook('kubernetes-operating.md', 'Upgrade')(0)} --set 'groups={a}'`;
    const steps = await stepsFor(site, upgrade);
    await until('the removal of group b', () => site.run(steps).then(() => true));
    await site.run(upgrade);
    await site.settled(1);
    expect(await site.claims()).toEqual(['data-ledgermq-a-0']);
    // The same upgrade has changed a setting.
    expect(pods).not.toContain((await site.podIds())[0]);
    expect(await site.kubectl('exec ledgermq-a-0 -- printenv LEDGERMQ_RETENTION_HOURS')).toBe('24\n');
  });
}
