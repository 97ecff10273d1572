import { describe, expect, test } from 'vitest';
import { isConfigMap, type KubeObject } from '../objects.ts';
import { chartObjects, helmTemplate, notesOf } from '../tools.ts';

const INSTALLATIONS = [
  '',
  '-f k8s/values-production.yaml',
  '--set service.type=LoadBalancer',
  '--set ingress.enabled=true,ingress.host=mq.example',
  '--set security.enabled=true,security.optional=true',
];

const accessOf = (objects: readonly KubeObject[]): Set<string | undefined> =>
  new Set(objects.filter(isConfigMap).map(({ data }) => data?.['LEDGERMQ_CLIENT_ACCESS']));

describe('without access to Kubernetes', () => {
  test.each(INSTALLATIONS)('the chart refuses to guess whether a release is open: %s', async (flags) => {
    await expect(helmTemplate(flags)).rejects.toThrow(/clientAccess=enforce.*clientAccess=observe.*clientAccess=open/s);
  });

  test.each(INSTALLATIONS)('the chart obeys the choice: %s', async (flags) => {
    for (const access of ['enforce', 'observe', 'open'])
      expect(accessOf(await helmTemplate(`${flags} --set settings.clientAccess=${access}`))).toEqual(new Set([access]));
  });

  test('a release that requires TLS requires logins, too', async () => {
    expect(accessOf(await helmTemplate('--set security.enabled=true'))).toEqual(new Set(['enforce']));
  });

  test('no manifest has the password, and a Job creates it', async () => {
    const objects = await chartObjects();
    expect(await chartObjects()).toEqual(objects);
    expect(objects.filter(({ kind }) => kind === 'Secret')).toEqual([]);
    expect(JSON.stringify(objects.filter(({ kind }) => kind === 'Job'))).toMatch(/admin.{1,6}password/);
  });
});

test.each([
  ['enforce', true],
  ['observe', true],
  ['open', false],
])('with %s, the brokers, the definitions Job and `helm test` log in as admin: %s', async (access, logsIn) => {
  const objects = await chartObjects(
    `--set settings.clientAccess=${access},secrets.create=false,definitions.topics[0].name=mails`,
  );
  const pods = objects.filter(({ kind }) => ['StatefulSet', 'Job', 'Pod'].includes(kind));
  expect(pods).toHaveLength(3);

  for (const pod of pods)
    for (const part of ['"LEDGERMQ_USER"', '"secretName":"ledgermq-admin"', '"/run/secrets/ledgermq-admin"'])
      expect(JSON.stringify(pod).includes(part), `${pod.kind} has ${part}`).toBe(logsIn);
});

test.each([
  ['service.type=ClusterIP', ['user create shop', 'can log in only with TLS']],
  ['security.enabled=true', ['user create shop']],
  ['service.type=LoadBalancer', ['user create shop', 'can log in only with TLS', 'not encrypted']],
  ['settings.clientAccess=observe', ['user create shop', 'can log in only with TLS', 'without a login']],
  ['settings.clientAccess=open', ['without a login']],
])('the notes for %s', async (values, expected) => {
  const notes = await notesOf(`--set ${values}`);
  const advice = ['user create shop', 'can log in only with TLS', 'without a login', 'not encrypted'];
  expect(advice.filter((words) => notes?.includes(words))).toEqual(expected);
});
