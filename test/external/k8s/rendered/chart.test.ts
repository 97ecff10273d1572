import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { CONFIG_KEYS, environmentOf, resolveConfig } from '../../../../src/config.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';
import {
  type Container,
  isConfigMap,
  isNetworkPolicy,
  isService,
  isStatefulSet,
  type KubeObject,
  type PodSpec,
} from '../objects.ts';
import { chartObjects, helmTemplate, objectsOf, objectsWith, parseObjects, ROOT } from '../tools.ts';

const PRODUCTION = '-f k8s/values-production.yaml --skip-tests --set secrets.create=false';
const SECURE = `${PRODUCTION} --set security.enabled=true`;
const ARCHIVE = `${PRODUCTION} --set archive.url=s3://backups/ledgermq,archive.region=eu-central-1`;

const variablesOf = (env: Container['env'] = []): Record<string, unknown> =>
  Object.fromEntries(env.map(({ name, value, valueFrom }) => [name, value ?? valueFrom]));
const brokerOf = (objects: readonly KubeObject[]): Container | undefined =>
  objects.find(isStatefulSet)?.spec.template.spec.containers[0];

type PodTemplate = { readonly metadata: Pick<KubeObject['metadata'], 'labels'>; readonly spec: PodSpec };

const podsOf = (objects: readonly KubeObject[]): PodTemplate[] =>
  (objects as (KubeObject & { spec?: { template?: PodTemplate } })[]).flatMap((object) =>
    object.kind === 'Pod' ? (object as unknown as PodTemplate) : (object.spec?.template ?? []),
  );

/** All kinds of pods that the chart has: for brokers, restores, secrets and the test. */
async function podsWith(flags: string): Promise<PodTemplate[]> {
  const objects = await Promise.all(
    [flags, `${flags} --set restore.enabled=true,restore.from=s3://b`].map((all) => chartObjects(all)),
  );
  const pods = podsOf(objects.flat());
  expect(pods).toHaveLength(6);
  return pods;
}

/**
 * @returns the objects by kind and name, without what only one of the two tools writes, and with each pod's settings in
 * place
 */
function comparable(objects: readonly KubeObject[]): Record<string, unknown> {
  const maps = new Map(objects.filter(isConfigMap).map(({ metadata, data }) => [metadata.name, data]));
  const revive = (key: string, value: unknown): unknown => {
    if (key === 'containers')
      return (value as Container[]).map(({ env = [], envFrom = [], ...rest }) => ({
        ...rest,
        env: Object.assign({}, ...envFrom.map(({ configMapRef }) => maps.get(configMapRef.name)), variablesOf(env)),
      }));
    // kustomize adds empty lines to folded text.
    if (key === 'expr') return String(value).replaceAll(/\s+/g, ' ');
    const isOfTool = ['namespace', 'app.kubernetes.io/instance'].includes(key);
    const isDefault = ['imagePullPolicy IfNotPresent', 'type ClusterIP', 'annotations {}'].includes(
      `${key} ${typeof value === 'string' ? value : JSON.stringify(value)}`,
    );
    return isOfTool || isDefault ? undefined : value;
  };
  const isSettings = (object: KubeObject): boolean =>
    isConfigMap(object) && !object.metadata.labels?.['grafana_dashboard'];
  return Object.fromEntries(
    objects
      .filter((object) => object.kind !== 'Namespace' && !isSettings(object))
      // The chart gives labels to all objects. Those of pods and selectors are compared.
      .map(({ metadata, ...rest }) => [`${rest.kind} ${metadata.name}`, JSON.parse(JSON.stringify(rest), revive)]),
  );
}

const ofKind = (objects: readonly KubeObject[], kind: string): KubeObject[] =>
  objects.filter((object) => object.kind === kind);

describe('the chart and the kustomizations make the same objects', () => {
  test.each([
    ['overlays/prod', PRODUCTION],
    ['overlays/secure', SECURE],
    ['overlays/tls-optional', `${SECURE} --set security.optional=true`],
    ['overlays/secure-optional', `${SECURE} --set security.optional=true,settings.clientAccess=observe`],
    ['overlays/archive', ARCHIVE],
    ['overlays/restore', `${ARCHIVE} --set restore.enabled=true`],
    ['overlays/prod monitoring', `${PRODUCTION} --set monitoring.enabled=true`],
    ['overlays/secure overlays/secure-monitoring', `${SECURE} --set monitoring.enabled=true`],
  ])('%s', async (kustomizations, flags) => {
    const expected = await Promise.all(kustomizations.split(' ').map((name) => objectsOf(`k8s/${name}`)));
    expect(comparable(await chartObjects(flags))).toEqual(comparable(expected.flat()));
  });

  test.each([
    ['prod', 'observe', PRODUCTION],
    ['prod', 'open', PRODUCTION],
    ['secure', 'open', SECURE],
  ])('overlays/%s with components/%s', async (overlay, access, flags) => {
    const objects = await chartObjects(`${flags} --set settings.clientAccess=${access}`);
    expect(comparable(objects)).toEqual(comparable(await objectsWith(overlay, access)));
  });

  test.each(['https://git.example/mq', 'https://git.example/mq/'])(
    'the prefix %s changes only the links to runbooks',
    async (prefix) => {
      const rulesWith = async (flags: string): Promise<string> =>
        JSON.stringify(ofKind(await chartObjects(`--set monitoring.enabled=true ${flags}`), 'PrometheusRule'));
      const plain = await rulesWith('');

      expect(plain).toContain('"runbook_url":"docs/');
      expect(await rulesWith(`--set monitoring.runbookPrefix=${prefix}`)).toBe(
        plain.replaceAll('"runbook_url":"', '"runbook_url":"https://git.example/mq/'),
      );
    },
  );

  test('the certificate for cert-manager', async () => {
    const expected = parseObjects(readFileSync(join(ROOT, 'k8s', 'cert-manager.yaml'), 'utf8')).slice(-1);
    const objects = await chartObjects(`${SECURE} --set security.certificate.issuerRef.name=ledgermq-ca`);
    expect(comparable(ofKind(objects, 'Certificate'))).toEqual(comparable(expected));
  });
});

describe('the chart', () => {
  test('gives each setting the name of its variable', async () => {
    const isFree = (key: string): boolean =>
      !/Tls$|^(brokerName|replicaId|dataDir|host|port|replicas|machine|zone|clientAccess|adminPasswordFile|advertised.*|peerSecret.*|standbyOf)$/.test(
        key,
      );
    const keys = CONFIG_KEYS.filter(isFree);
    const broker = brokerOf(await chartObjects(keys.map((key) => `--set settings.${key}=${key}`).join(' ')));
    expect(variablesOf(broker?.env)).toMatchObject(Object.fromEntries(keys.map((key) => [environmentOf(key), key])));
  });

  test('tells the brokers of a site that has given up the other one, and is otherwise a single site', async () => {
    const objects = await chartObjects('--set standby.of=none');
    expect(variablesOf(brokerOf(objects)?.env)).toMatchObject({ LEDGERMQ_STANDBY_OF: 'none' });
    expect(JSON.stringify(objects)).not.toContain('SITE_STATE');
  });

  test('writes large numbers in full, and starts a rollout for another setting', async () => {
    const [before, after] = await Promise.all([
      chartObjects(),
      chartObjects('--set-json settings.retentionBytes=10737418240'),
    ]);
    expect(variablesOf(brokerOf(after)?.env)).toMatchObject({ LEDGERMQ_RETENTION_BYTES: '10737418240' });
    expect(after.find(isStatefulSet)?.spec.template).not.toEqual(before.find(isStatefulSet)?.spec.template);
  });

  test('writes settings literally into the template of the pods, where a later upgrade cannot change them', async () => {
    const broker = brokerOf(await chartObjects('--set settings.archiveRegion=$(POD_NAME)'));
    expect(broker?.envFrom).toBeUndefined();
    expect(variablesOf(broker?.env)).toMatchObject({ LEDGERMQ_ARCHIVE_REGION: '$$(POD_NAME)' });
  });

  test.each(['', ',restore.enabled=true,restore.from=s3://b'])(
    'lets extra.envFrom replace settings, and gives other settings another ConfigMap%s',
    async (values) => {
      const mapFor = async (hours: string): Promise<string | undefined> => {
        const objects = await chartObjects(
          `--set extra.envFrom[0].secretRef.name=own,settings.retentionHours=${hours}${values}`,
        );
        const map = objects.filter(isConfigMap).at(-1);
        expect(map).toMatchObject({
          metadata: { annotations: { 'helm.sh/hook': expect.stringContaining('pre-upgrade') } },
          data: { LEDGERMQ_CLUSTER_ID: 'ledgermq', LEDGERMQ_RETENTION_HOURS: hours },
        });
        const [container] = podsOf(objects)[0]?.spec.containers ?? [];
        expect(container?.envFrom).toEqual([
          { configMapRef: { name: map?.metadata.name } },
          { secretRef: { name: 'own' } },
        ]);
        expect(container?.env?.filter(({ value }) => value !== undefined)).toEqual([]);
        return map?.metadata.name;
      };
      expect(await mapFor('1')).not.toBe(await mapFor('2'));
    },
  );

  test('gives the pod of `helm test` the address of the client service', async () => {
    const [pod] = podsOf(ofKind(await chartObjects('', 'mq'), 'Pod'));
    expect(variablesOf(pod?.spec.containers[0]?.env)).toMatchObject({ LEDGERMQ_ENDPOINT: 'ws://mq.ledgermq:7460' });
  });

  test.each([
    ['settings.seeds=other:7460', 'a=mq-remoting-a.ledgermq.svc:7463'],
    ['networkPolicy.enabled=false,groups={a,b}', 'a=mq-remoting-a.ledgermq.svc:7463,b=mq-remoting-b.ledgermq.svc:7463'],
    ['networkPolicy.enabled=false,settings.remotingAddresses=', ''],
  ])('names no service for the groups of other releases with %s', async (values, addresses) => {
    const broker = brokerOf(await chartObjects(`--set ${values}`, 'mq'));
    expect(variablesOf(broker?.env)).toMatchObject({ LEDGERMQ_REMOTING_ADDRESSES: addresses });
  });

  test.each([
    ['image.repository=own:5000/mq', 'own:5000/mq:1'],
    ['image.repository=own.example/mq,image.registry=new.example/', 'new.example/mq:1'],
  ])('prefers the registry of %s to the global one', async (values, image) => {
    expect(brokerOf(await chartObjects(`--set ${values},image.tag=1,global.imageRegistry=all.example`))).toMatchObject({
      image,
    });
  });

  test('renders the same objects each time without a cluster, and leaves the secrets to a Job', async () => {
    const objects = await chartObjects('--set security.enabled=true');
    expect(await chartObjects('--set security.enabled=true')).toEqual(objects);
    expect(ofKind(objects, 'Secret')).toEqual([]);
    expect(JSON.stringify(ofKind(objects, 'Job'))).toMatch(/admin.*metrics.*peers.*signing/);
  });

  test.each([
    ['LoadBalancer', { loadBalancerSourceRanges: ['10.0.0.0/8'], externalTrafficPolicy: 'Local' }],
    ['NodePort', { externalTrafficPolicy: 'Local' }],
    ['ClusterIP', {}],
  ])('gives a %s the restrictions that Kubernetes allows for it', async (type, fields) => {
    const objects = await chartObjects(
      `--set service.type=${type},service.externalTrafficPolicy=Local,networkPolicy.clientNetworks={10.0.0.0/8}`,
    );
    expect(objects.find(isService)?.spec).toEqual({
      type,
      selector: expect.anything(),
      ports: expect.anything(),
      ...fields,
    });
  });

  test.each([
    'openShift=true',
    'podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=null',
  ])('leaves the ids of all pods to the platform with %s', async (values) => {
    for (const { spec } of await podsWith(`--set ${values}`))
      expect(Object.keys(spec.securityContext ?? {})).toEqual([
        'fsGroupChangePolicy',
        'runAsNonRoot',
        'seccompProfile',
      ]);
  });

  test('gives labels, registry and security context to all pods', async () => {
    const image =
      'image.repository=team/mq,image.tag=1,global.imageRegistry=new.example,global.imagePullSecrets={pull}';
    const labels = '--set-json podLabels={"team":"shop","app.kubernetes.io/name":"other"}';
    for (const { metadata, spec } of await podsWith(
      `${labels} --set ${image},securityContext.readOnlyRootFilesystem=false`,
    )) {
      expect(metadata.labels).toMatchObject({ team: 'shop', 'app.kubernetes.io/name': 'ledgermq' });
      const securityContext = { readOnlyRootFilesystem: false, allowPrivilegeEscalation: false };
      expect(spec).toMatchObject({
        imagePullSecrets: [{ name: 'pull' }],
        containers: [{ image: 'new.example/team/mq:1', securityContext }],
      });
    }
  });

  test('names the namespace in each object, and uses fullnameOverride in place of the release', async () => {
    const all = `--set security.enabled=true,security.certificate.issuerRef.name=ca,monitoring.enabled=true,ingress.enabled=true,ingress.host=h`;
    const objects = await chartObjects(`${all},fullnameOverride=mq`, 'shop');
    expect(objects).toEqual(await chartObjects(all, 'mq'));
    expect(objects.filter(({ metadata }) => metadata.namespace !== 'ledgermq')).toEqual([]);
  });

  test('works as a subchart with an alias and a condition', async () => {
    const { directory } = tempDisk();
    const dependencies = [{ name: 'ledgermq', version: '*', alias: 'mq', condition: 'mq.enabled' }];
    writeFileSync(
      join(directory, 'Chart.yaml'),
      JSON.stringify({ apiVersion: 'v2', name: 'shop', version: '1.0.0', dependencies }),
    );
    cpSync(join(ROOT, 'k8s'), join(directory, 'charts', 'ledgermq'), { recursive: true });
    const objects = await helmTemplate(
      '--set mq.enabled=true,mq.nameOverride=mq,mq.settings.clientAccess=enforce,global.imageRegistry=r.example',
      'shop',
      directory,
    );
    expect(comparable(objects)).toEqual(comparable(await chartObjects('--set image.registry=r.example', 'shop-mq')));
  });

  test('keeps the pods as they are when `replicas` changes and `initialReplicas` is given', async () => {
    const sets = await Promise.all(
      ['', '--set replicas=5,initialReplicas=3'].map(async (flags) => (await chartObjects(flags)).find(isStatefulSet)),
    );
    expect(sets.map((set) => set?.spec.replicas)).toEqual([3, 5]);
    expect(sets[1]?.spec.template).toEqual(sets[0]?.spec.template);
  });

  test('appends the extra variables, volumes and rules', async () => {
    const extra = {
      envFrom: [{ secretRef: { name: 's3' } }],
      volumes: [{ name: 'keys', secret: { secretName: 'keys' } }],
      volumeMounts: [{ name: 'keys', mountPath: '/keys' }],
      egress: [{ ports: [{ port: 443 }] }],
    };
    const objects = await chartObjects(`--set-json extra=${JSON.stringify(extra)}`);
    const { containers: [broker] = [], volumes } = objects.find(isStatefulSet)?.spec.template.spec ?? {};
    const lists = [broker?.envFrom, volumes, broker?.volumeMounts, objects.find(isNetworkPolicy)?.spec.egress];
    expect(lists.map((list) => list?.slice(-1))).toEqual(Object.values(extra));
  });

  test.each([
    ['archive.region=x', { ports: [{ protocol: 'TCP', port: 443 }] }],
    ['archive.endpoint=http://s3.example', { ports: [{ protocol: 'TCP', port: 80 }] }],
    [
      'archive.endpoint=https://s3.example:9000/,archive.networks={10.1.0.0/16}',
      { ports: [{ protocol: 'TCP', port: 9000 }], to: [{ ipBlock: { cidr: '10.1.0.0/16' } }] },
    ],
  ])('lets the brokers reach the store: %s', async (values, rule) => {
    const objects = await chartObjects(`--set archive.url=s3://backups/x,${values}`);
    expect(objects.find(isNetworkPolicy)?.spec.egress.at(-1)).toEqual(rule);
  });

  test('gives each Job of a drill its options and valid settings, and no archive to write', async () => {
    const restore = {
      enabled: true,
      from: 's3://backups/x',
      time: '2026-05-01T14:29:59Z',
      histories: { b: 'h' },
      replace: true,
    };
    const objects = await chartObjects(
      `--set groups={a,b},security.enabled=true,secrets.create=false --set-json restore=${JSON.stringify(restore)}`,
    );
    const jobs = ofKind(objects, 'Job') as (KubeObject & { spec: { template: { spec: PodSpec } } })[];
    expect(jobs.map(({ spec }) => spec.template.spec.containers[0]?.args)).toEqual([
      ['--from=s3://backups/x', '--time=2026-05-01T14:29:59Z', '--replace'],
      ['--from=s3://backups/x', '--history=h', '--time=2026-05-01T14:29:59Z', '--replace'],
    ]);
    const config = resolveConfig({
      env: { ...objects.find(isConfigMap)?.data, LEDGERMQ_PEER_SECRET: 'secret' },
      flags: { replicaId: 1 },
    });
    expect(config).toMatchObject({ archiveUrl: '', archiveKeyFile: '/run/secrets/ledgermq-archive/key' });
  });

  test('lets a restore keep the offsets', async () => {
    const objects = await chartObjects(
      '--set secrets.create=false,restore.enabled=true,restore.from=s3://b,restore.keepOffsets=true',
    );
    expect(ofKind(objects, 'Job')).toMatchObject([
      { spec: { template: { spec: { containers: [{ args: ['--from=s3://b', '--keep-offsets'] }] } } } },
    ]);
  });

  test('names everything after the release, so that two of them fit into a namespace', async () => {
    const objects = await chartObjects(
      '--set security.enabled=true,ingress.enabled=true,ingress.host=mq.example,groups={a,b}',
      'other',
    );
    expect(objects.filter(({ metadata }) => !metadata.name.startsWith('other'))).toEqual([]);
    // Paths inside a container are the same in each release.
    expect(JSON.stringify(objects)).not.toMatch(/(?<!secrets\/)ledgermq-|\/\/ledgermq/);
  });

  test.each([
    ['', [{ namespaceSelector: {} }]],
    ['--set service.type=NodePort', undefined],
    [
      '--set service.type=LoadBalancer,networkPolicy.clientNetworks={10.0.0.0/8}',
      [{ namespaceSelector: {} }, { ipBlock: { cidr: '10.0.0.0/8' } }],
    ],
  ])('admits the clients that the service is for: %s', async (flags, from) => {
    expect((await chartObjects(flags)).find(isNetworkPolicy)?.spec.ingress[0]?.from).toEqual(from);
  });

  test.each([
    ['replica=5', "'replica' not allowed"],
    ['replicas=8', '/replicas'],
    ['groups={A}', '/groups/0'],
    ['groups={discovery}', 'choose another one'],
    ['groups={a,remoting-a}', 'choose another one'],
    ['fullnameOverride=My_Queue', 'begin with a letter'],
    ['storage.size=10GB', '/storage/size'],
    ['settings.port=1', 'the chart sets this itself'],
    ['settings.clientTls=required', 'use security.enabled'],
    ['settings.clientAccess=off', '/settings/clientAccess'],
    ['settings.adminPasswordFile=/own', 'the chart sets this itself'],
    ['settings.LEDGERMQ_FLUSH=async', 'such as settings.retentionHours'],
    ['security.optional=true', 'set security.enabled, too'],
    ['service.nodePort=30460', 'set service.type to NodePort'],
    ['archive.url=backups', '/archive/url'],
    ['standby.of=east', 'standby.of needs archive.url'],
    ['standby.of=eu.east,archive.url=s3://b', '/standby/of'],
    ['standby.of=ledgermq,archive.url=s3://b', 'must name the other site'],
    ['standby.of=west,settings.clusterId=west,archive.url=s3://b', 'must name the other site'],
    ['settings.standbyOf=east', 'use standby.of'],
    ['restore.enabled=true', 'restore.from: give the archive'],
    ['restore.enabled=true,restore.from=s3://b,restore.histories.x=h', 'has no such group'],
    ['ingress.enabled=true', 'ingress.host: give the name'],
  ])('refuses %s', async (value, reason) => {
    await expect(chartObjects(`--set ${value}`)).rejects.toThrow(reason);
  });
});
