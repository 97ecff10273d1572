import { expect, test } from 'vitest';
import { isConfigMap, isNetworkPolicy } from '../objects.ts';
import { chartObjects, notesOf } from '../tools.ts';

const ARCHIVE = '--skip-tests --set secrets.create=false,archive.url=s3://backups/x';
const VARIABLE = 'AWS_EC2_METADATA_SERVICE_ENDPOINT';
const ADDRESS = '169.254.169.254';

test.each([
  ['StatefulSet', 'restore.enabled=false'],
  ['Job', 'restore.enabled=true'],
])('with the role of the instance, the %s gets the address of the metadata service', async (kind, values) => {
  const objects = await chartObjects(`${ARCHIVE},archive.credentials=instance,${values}`);
  const env = expect.arrayContaining([{ name: VARIABLE, value: `http://${ADDRESS}` }]);

  expect(objects.filter((object) => object.kind === kind)).toMatchObject([
    { spec: { template: { spec: { containers: [{ env }] } } } },
  ]);
});

test('the network policy admits the metadata service beside the networks of the store', async () => {
  const objects = await chartObjects(`${ARCHIVE},archive.credentials=instance,archive.networks={10.1.0.0/16}`);

  expect(objects.find(isNetworkPolicy)?.spec.egress.slice(-2)).toEqual([
    { to: [{ ipBlock: { cidr: `${ADDRESS}/32` } }], ports: [{ protocol: 'TCP', port: 80 }] },
    { to: [{ ipBlock: { cidr: '10.1.0.0/16' } }], ports: [{ protocol: 'TCP', port: 443 }] },
  ]);
});

test('a variable of the user can replace that address', async () => {
  const objects = await chartObjects(`${ARCHIVE},archive.credentials=instance,extra.envFrom[0].secretRef.name=own`);

  // An entry of `env` would take precedence over all sources.
  expect(JSON.stringify(objects.filter(({ kind }) => kind === 'StatefulSet'))).not.toContain(VARIABLE);
  expect(objects.filter(isConfigMap).map(({ data }) => data?.[VARIABLE])).toContain(`http://${ADDRESS}`);
});

test.each([
  'archive.credentials=secret',
  'archive.credentials=web-identity',
  'archive.credentials=container',
  'archive.credentials=instance,archive.url=',
])('no manifest names the metadata service with %s', async (values) => {
  expect(JSON.stringify(await chartObjects(`${ARCHIVE},${values}`))).not.toContain(ADDRESS);
});

test.each([
  ['web-identity,archive.networks={10.1.0.0/16}', true],
  ['web-identity,archive.endpoint=https://s3.example:9000', true],
  ['container', true],
  ['web-identity', false],
  ['secret,archive.networks={10.1.0.0/16}', false],
  ['instance,archive.networks={10.1.0.0/16}', false],
  ['container,networkPolicy.enabled=false', false],
  ['container,extra.egress[0].ports[0].port=80', false],
])('the notes warn of a policy that may block the credentials %s: %s', async (values, warns) => {
  const notes = await notesOf(`${ARCHIVE},archive.credentials=${values}`);

  expect(notes?.includes('kubernetes.md#use-a-role')).toBe(warns);
});
