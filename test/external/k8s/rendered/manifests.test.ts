import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { unknownVariables } from '../../../../src/config/variables.ts';
import { CONFIG_KEYS, environmentOf, flagOf, resolveConfig } from '../../../../src/config.ts';
import {
  type Container,
  isBudget,
  isConfigMap,
  isNetworkPolicy,
  isService,
  isStatefulSet,
  type KubeObject,
  type PolicyPort,
  portNumber,
  type StatefulSet,
  selects,
} from '../objects.ts';
import { objectsOf, objectsWith, ROOT } from '../tools.ts';

/** Ordinals up to five replicas: three form the group, the others are added later. */
const ORDINALS = [0, 1, 2, 3, 4];
/** Prints its arguments, and the variable that the container's command sets. */
const FAKE_PROGRAM = '#!/bin/sh\nprintf "%s\\n" "$@" --remoting-addresses "$LEDGERMQ_REMOTING_ADDRESSES"\n';
const RENDERED = {
  'k8s/base': 1,
  'k8s/overlays/dev': 1,
  'k8s/overlays/prod': 3,
  'k8s/overlays/secure': 3,
  'k8s/overlays/tls-optional': 3,
  'k8s/overlays/secure-optional': 3,
};

describe.each(Object.entries(RENDERED))('%s, rendered', (kustomization, groups) => {
  let objects: KubeObject[] = [];
  let sets: StatefulSet[] = [];
  beforeAll(async () => {
    objects = await objectsOf(kustomization);
    sets = objects.filter(isStatefulSet);
  });
  const container = (set: StatefulSet): Container => set.spec.template.spec.containers[0] as Container;
  const settingsOf = (set: StatefulSet): Record<string, string> => {
    const names = container(set).envFrom?.map(({ configMapRef }) => configMapRef.name) ?? [];
    // These come from a secret's key and from the pod's status.
    const ofPod = { LEDGERMQ_PEER_SECRET: 'secret', LEDGERMQ_ADVERTISED_IP: '10.244.1.2' };
    return Object.assign(
      ofPod,
      ...objects.filter(isConfigMap).flatMap(({ metadata, data }) => (names.includes(metadata.name) ? [data] : [])),
    );
  };

  test('one namespace for all, and no group beside those that are meant', () => {
    expect(sets).toHaveLength(groups);
    const others = objects.filter(({ kind, metadata }) => kind !== 'Namespace' && metadata.namespace !== 'ledgermq');
    expect(others.map(({ metadata }) => metadata.name)).toEqual([]);
  });

  test('every variable is a setting', () => {
    const known = CONFIG_KEYS.map(environmentOf);
    const named = sets.flatMap((set) => [
      ...Object.keys(settingsOf(set)),
      ...(container(set).env ?? []).map(({ name }) => name),
    ]);
    expect(unknownVariables(Object.fromEntries(named.map((name) => [name, ''])), known)).toEqual([]);
    expect(named.filter((name) => name.startsWith('LEDGERMQ_')).length).toBeGreaterThan(5);
  });

  test('clients must log in, except on the way from an open cluster, and no manifest has a secret', () => {
    const access = kustomization.endsWith('secure-optional') ? 'observe' : 'enforce';
    for (const set of sets) expect(settingsOf(set)).toMatchObject({ LEDGERMQ_CLIENT_ACCESS: access });
    expect(objects.filter(({ kind }) => kind === 'Secret')).toEqual([]);
  });

  test('each pod of a set gets a configuration of its own, valid, also one that is added later', () => {
    for (const set of sets) {
      for (const ordinal of ORDINALS) {
        const { config, env } = configurationOf(set.metadata.name, ordinal, container(set), settingsOf(set));
        const forming = settingsOf(set)['LEDGERMQ_REPLICAS']?.split(',').length as number;
        expect(config.brokerName).toBe(set.metadata.labels?.['ledgermq.io/group']);
        expect(config.replicaId).toBe(ordinal + 1);
        // The name must resolve for clients in every namespace.
        expect(config.advertisedHost).toBe(`${set.metadata.name}-${ordinal}.${set.spec.serviceName}.ledgermq.svc`);
        expect(config.replicas).toHaveLength(forming + Number(ordinal >= forming));
        const own = config.replicas.find(({ replicaId }) => replicaId === ordinal + 1);
        expect(own).toEqual({
          replicaId: ordinal + 1,
          host: `${set.metadata.name}-${ordinal}.${set.spec.serviceName}`,
          port: config.port,
        });
        expect(env['LEDGERMQ_SEEDS']?.includes(own?.host as string) ?? false).toBe(false);
      }
    }
  });

  test('the set, its headless service, its budget and its spread select the pods of this group, and no others', () => {
    for (const set of sets) {
      const { labels } = set.spec.template.metadata;
      const others = sets.filter((other) => other !== set).map((other) => other.spec.template.metadata.labels);
      const { affinity, topologySpreadConstraints = [] } = set.spec.template.spec;
      const headless = objects.filter(isService).find(({ metadata }) => metadata.name === set.spec.serviceName);
      expect(headless?.spec).toMatchObject({ clusterIP: 'None', publishNotReadyAddresses: true });
      const budgets = objects.filter(isBudget).filter(({ spec }) => selects(spec.selector.matchLabels, labels));
      expect(budgets.map(({ spec }) => spec.maxUnavailable)).toEqual([1]);
      const antiAffinity = affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? [];
      expect(antiAffinity.map(({ topologyKey }) => topologyKey)).toEqual(['kubernetes.io/hostname']);
      const [zones] = topologySpreadConstraints;
      expect(zones).toMatchObject({
        topologyKey: 'topology.kubernetes.io/zone',
        maxSkew: 1,
        nodeTaintsPolicy: 'Honor',
      });
      if (groups > 1) expect(zones?.whenUnsatisfiable).toBe('DoNotSchedule');
      const selectors = [
        set.spec.selector.matchLabels,
        headless?.spec.selector ?? {},
        ...budgets.map(({ spec }) => spec.selector.matchLabels),
        ...antiAffinity.map(({ labelSelector }) => labelSelector.matchLabels),
        ...topologySpreadConstraints.map(({ labelSelector }) => labelSelector.matchLabels),
      ];
      for (const selector of selectors) {
        expect(selects(selector, labels)).toBe(true);
        expect(others.filter((other) => selects(selector, other))).toEqual([]);
      }
    }
  });

  test('classic clients get a service with the ready pods of each group, unless a setting names other addresses', () => {
    for (const set of sets) {
      const configWith = (more: object) =>
        configurationOf(set.metadata.name, 0, container(set), { ...settingsOf(set), ...more }).config;
      const { remotingAddresses, brokerName } = configWith({});
      const address = remotingAddresses.replace('{group}', brokerName);
      const service = objects
        .filter(isService)
        .find(({ metadata }) => address === `${metadata.name}.ledgermq.svc:7463`);
      expect(service?.spec).toEqual({
        selector: set.spec.selector.matchLabels,
        ports: [expect.objectContaining({ port: 7463 })],
      });
      expect(configWith({ LEDGERMQ_REMOTING_ADDRESSES: 'mq.example:1' }).remotingAddresses).toBe('mq.example:1');
    }
  });

  test('a volume is for one pod; only the disks to develop with may know no such thing', () => {
    for (const set of sets) {
      const modes = set.spec.volumeClaimTemplates?.map(({ spec }) => spec.accessModes);
      expect(modes).toEqual([[kustomization.endsWith('dev') ? 'ReadWriteOnce' : 'ReadWriteOncePod']]);
    }
  });

  test('moved brokers announce their address through a service that leads to all of them, ready or not', () => {
    for (const set of sets) {
      const [name] = settingsOf(set)['LEDGERMQ_DISCOVERY_ADDRESS']?.split(':') ?? [];
      const { spec } = objects.filter(isService).find(({ metadata }) => metadata.name === name) ?? {};
      expect(spec).toMatchObject({
        publishNotReadyAddresses: true,
        ports: [{ targetPort: 'gossip', protocol: 'UDP' }],
      });
      expect(spec?.clusterIP).toBeUndefined();
      expect(selects(spec?.selector ?? { no: 'service' }, set.spec.template.metadata.labels)).toBe(true);
      expect(container(set).env).toContainEqual({
        name: 'LEDGERMQ_ADVERTISED_IP',
        valueFrom: { fieldRef: { fieldPath: 'status.podIP' } },
      });
    }
  });

  test('each port of a service declares its protocol, with TLS where the brokers have it', () => {
    const protocols = /secure|tls/.test(kustomization)
      ? { client: 'kubernetes.io/wss', admin: 'https', rocketmq: 'https' }
      : { client: 'kubernetes.io/ws', admin: 'http', rocketmq: 'kubernetes.io/h2c' };
    const ports = objects
      .filter(isService)
      .flatMap(({ spec }) => spec.ports.map(({ name, appProtocol }) => [name, appProtocol]));
    for (const port of ports)
      expect(Object.entries({ ...protocols, peers: 'tcp', gossip: 'udp', remoting: 'tcp' })).toContainEqual(port);
  });

  test('the client service and the network policy are for the pods of every group', () => {
    const client = objects.filter(isService).find(({ metadata }) => metadata.name === 'ledgermq');
    const policies = objects.filter(isNetworkPolicy);
    expect(policies).toHaveLength(1);
    for (const set of sets) {
      expect(selects(client?.spec.selector ?? { no: 'service' }, set.spec.template.metadata.labels)).toBe(true);
      expect(
        selects(policies[0]?.spec.podSelector.matchLabels ?? { no: 'policy' }, set.spec.template.metadata.labels),
      ).toBe(true);
    }
    // Must be unset: otherwise the service would send clients to pods that are not ready.
    expect(client?.spec.publishNotReadyAddresses).toBeUndefined();
  });

  test('ports are P to P+4 everywhere, and what names a port names one that is there', () => {
    for (const set of sets) {
      const broker = container(set);
      const port = Number(settingsOf(set)['LEDGERMQ_PORT']);
      expect(broker.ports.map(({ name, containerPort, protocol }) => [name, containerPort, protocol])).toEqual([
        ['client', port, undefined],
        ['peers', port + 1, undefined],
        ['gossip', port + 1, 'UDP'],
        ['admin', port + 2, undefined],
        ['rocketmq', port + 4, undefined],
        ['remoting', port + 3, undefined],
      ]);
      for (const { spec } of objects.filter(isService)) {
        if (!selects(spec.selector, set.spec.template.metadata.labels)) continue;
        // Brokers advertise the container's port, so every service must use the same port number.
        for (const each of spec.ports) expect(portNumber(broker, each.targetPort)).toBe(each.port);
      }
      for (const { spec } of objects.filter(isNetworkPolicy)) {
        // By number: OpenShift reads a named port in a policy as all ports.
        const namesOf = ({ ports }: { readonly ports: readonly PolicyPort[] }): unknown[] =>
          ports.map(
            (one) =>
              broker.ports.find((each) => each.containerPort === one.port && (each.protocol ?? 'TCP') === one.protocol)
                ?.name,
          );
        expect(spec.ingress.map(namesOf)).toEqual([['client', 'rocketmq', 'remoting'], ['peers', 'gossip'], ['admin']]);
        expect(spec.egress.map(namesOf)[0]).toEqual(['client', 'peers', 'gossip']);
      }
    }
  });

  test("brokers can reach name servers, also OpenShift's", () => {
    const both = (port: number): PolicyPort[] => ['UDP', 'TCP'].map((protocol) => ({ protocol, port }));
    const openShift = { namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'openshift-dns' } } };
    expect(objects.find(isNetworkPolicy)?.spec.egress.slice(1, 3)).toEqual([
      { ports: both(53) },
      { to: [openShift], ports: both(5353) },
    ]);
  });

  test('probes ask paths that are served, each for its own question', () => {
    const served = readFileSync(join(ROOT, 'src', 'gateway', 'admin-http.ts'), 'utf8');
    for (const set of sets) {
      const { startupProbe, readinessProbe, livenessProbe } = container(set);
      const asked = [startupProbe, readinessProbe, livenessProbe].map((probe) => [
        probe?.httpGet.path,
        probe?.httpGet.port,
      ]);
      expect(asked).toEqual([
        ['/startupz', 'admin'],
        ['/readyz', 'admin'],
        ['/livez', 'admin'],
      ]);
      for (const [path] of asked) expect(served).toContain(`path === '${(path as string).slice(1)}'`);
      // The startup probe must allow for the recovery of a large log on a slow disk.
      expect((startupProbe?.periodSeconds ?? 0) * (startupProbe?.failureThreshold ?? 0)).toBeGreaterThanOrEqual(3600);
      expect((livenessProbe?.periodSeconds ?? 0) * (livenessProbe?.failureThreshold ?? 0)).toBeGreaterThanOrEqual(60);
    }
  });

  test('probes speak TLS where the admin port does, and files of settings are mounted', () => {
    for (const set of sets) {
      const settings = settingsOf(set);
      const { startupProbe, readinessProbe, livenessProbe, volumeMounts = [] } = container(set);
      const scheme = ['optional', 'required'].includes(settings['LEDGERMQ_ADMIN_TLS'] ?? 'off') ? 'HTTPS' : undefined;
      expect([startupProbe, readinessProbe, livenessProbe].map((probe) => probe?.httpGet.scheme)).toEqual([
        scheme,
        scheme,
        scheme,
      ]);
      const files = Object.entries(settings).flatMap(([name, value]) => (name.endsWith('_FILE') ? [value] : []));
      expect(files.length > 2).toBe(scheme !== undefined);
      const mounted = (set.spec.template.spec.volumes ?? []).flatMap(({ name, projected, secret }) => {
        const mountPath = volumeMounts.find((mount) => mount.name === name)?.mountPath;
        if (secret?.secretName === 'ledgermq-admin') return [`${mountPath}/password`];
        const names = projected?.sources.flatMap(
          ({ secret }) => secret.items?.map(({ path }) => path) ?? ['tls.crt', 'tls.key', 'ca.crt'],
        );
        return (names ?? []).map((each) => `${mountPath}/${each}`);
      });
      expect(files.filter((file) => !mounted.includes(file))).toEqual([]);
    }
  });

  test('a pod is given longer to end than preStop and the drain take', () => {
    for (const set of sets) {
      const hook = container(set).lifecycle?.preStop?.exec.command.at(-1) ?? '';
      const preStopS = Number(/--timeout (\d+)/.exec(hook)?.[1]) + Number(/sleep (\d+)$/.exec(hook)?.[1]);
      const { drainTimeoutMs, electionTimeoutMs } = resolveConfig({ env: settingsOf(set), flags: { replicaId: 1 } });
      const needsMs = preStopS * 1000 + drainTimeoutMs + 2 * electionTimeoutMs + 10_000;
      expect((set.spec.template.spec.terminationGracePeriodSeconds ?? 0) * 1000).toBeGreaterThan(needsMs);
    }
  });

  test('what the namespace enforces holds: no root, nothing writable but the volumes, no capability, no token', () => {
    expect(objects.find(({ kind }) => kind === 'Namespace')?.metadata.labels).toMatchObject({
      'pod-security.kubernetes.io/enforce': 'restricted',
    });
    for (const set of sets) {
      const { spec } = set.spec.template;
      expect(spec.securityContext).toMatchObject({ runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } });
      expect(spec.securityContext?.runAsUser).toBeGreaterThan(0);
      expect(spec.securityContext?.fsGroup).toBe(spec.securityContext?.runAsGroup);
      expect(container(set).securityContext).toEqual({
        allowPrivilegeEscalation: false,
        readOnlyRootFilesystem: true,
        capabilities: { drop: ['ALL'] },
      });
      expect(spec.automountServiceAccountToken).toBe(false);
      // Kubernetes would set LEDGERMQ_PORT for the service `ledgermq`, which the broker would read as a setting.
      expect(spec.enableServiceLinks).toBe(false);
      expect(container(set).volumeMounts?.find(({ name }) => name === 'data')?.mountPath).toBe(
        settingsOf(set)['LEDGERMQ_DATA_DIR'],
      );
    }
  });
});

test('the component for OpenShift leaves the ids of user and group to the cluster', async () => {
  const fields = (await objectsWith('secure', 'openshift'))
    .filter(isStatefulSet)
    .map(({ spec }) => Object.keys(spec.template.spec.securityContext ?? {}));
  expect(fields).toEqual(new Array(3).fill(['fsGroupChangePolicy', 'runAsNonRoot', 'seccompProfile']));
});

/** Runs the container's command with a fake program that prints its arguments, and resolves these like the broker. */
function configurationOf(set: string, ordinal: number, container: Container, settings: Record<string, string>) {
  const scratch = mkdtempSync(join(tmpdir(), 'ledgermq-pod-'));
  try {
    writeFileSync(join(scratch, 'ledgermq'), FAKE_PROGRAM, { mode: 0o755 });
    const env = {
      ...settings,
      PATH: `${scratch}:/usr/bin:/bin`,
      POD_NAME: `${set}-${ordinal}`,
      POD_NAMESPACE: 'ledgermq',
    };
    const [program, ...words] = [...container.command, ...(container.args ?? [])] as [string, ...string[]];
    const [command, ...given] = execFileSync(program, words, { env, encoding: 'utf8' }).trim().split('\n');
    expect(command).toBe('broker');
    const flags: Record<string, string> = {};
    for (let at = 0; at < given.length; at += 2) {
      const key = CONFIG_KEYS.find((each) => `--${flagOf(each)}` === given[at]);
      expect([given[at], key]).not.toContain(undefined);
      flags[key as string] = given[at + 1] as string;
    }
    return { config: resolveConfig({ env, flags }), env: settings };
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
