import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import type { CopyReport, MemberReport } from '../../../../src/standby/report.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';
import { type Container, isNetworkPolicy, isStatefulSet, type KubeObject, type PodSpec } from '../objects.ts';
import { chartObjects } from '../tools.ts';

const SITE =
  '--set standby.of=east,archive.url=s3://b/x,secrets.create=false,security.enabled=true,groups={a,b},definitions.topics[0].name=m';

let objects: KubeObject[];
beforeAll(async () => {
  objects = await chartObjects(SITE);
});

function podOf(kind: 'Job' | 'Pod', all = objects): PodSpec {
  const { spec } = all.find((object) => object.kind === kind) as KubeObject & {
    spec: PodSpec & { template?: { spec: PodSpec } };
  };
  return spec.template?.spec ?? spec;
}

const variablesOf = (container?: Container): Record<string, string | undefined> =>
  Object.fromEntries((container?.env ?? []).map(({ name, value }) => [name, value?.replaceAll('$$', '$')]));

test('the brokers name the other site, and may ask the admin ports of their own', () => {
  for (const { spec } of objects.filter(isStatefulSet))
    expect(variablesOf(spec.template.spec.containers[0])).toMatchObject({ LEDGERMQ_STANDBY_OF: 'east' });
  const { podSelector, egress } = objects.find(isNetworkPolicy)?.spec ?? {};
  expect(egress).toContainEqual({
    to: [{ podSelector }],
    ports: expect.arrayContaining([{ protocol: 'TCP', port: 7462 }]),
  });
});

test('a site that has given up the other one says so to its brokers, and needs no archive', async () => {
  const sets = (await chartObjects('--set standby.of=none')).filter(isStatefulSet);
  expect(sets.map(({ spec }) => variablesOf(spec.template.spec.containers[0])['LEDGERMQ_STANDBY_OF'])).toEqual([
    'none',
  ]);
});

test.each(['Job', 'Pod'] as const)("the %s gets the admin ports and their token, but not the archive's key", (kind) => {
  const { containers, volumes } = podOf(kind);
  const urls = (set: string) => [0, 1, 2].map((pod) => `https://${set}-${pod}.${set}.ledgermq.svc:7462`);
  expect(JSON.parse(variablesOf(containers[0])['ADMIN_PORTS'] ?? '')).toEqual({
    a: urls('ledgermq-a'),
    b: urls('ledgermq-b'),
  });
  expect(JSON.stringify(volumes)).toContain('ledgermq-metrics');
  expect(JSON.stringify(volumes)).not.toContain('archive');
});

test('scaling does not run the Job again', async () => {
  expect(podOf('Job', await chartObjects(`${SITE},replicas=5,initialReplicas=3`))).toEqual(podOf('Job'));
});

type Report = { problem?: string; copy?: Partial<CopyReport>; member?: Partial<MemberReport> };
const REPORTS: Readonly<Record<string, Report | undefined>> = {
  leader: { member: { role: 'serving', isSuperseded: false } },
  member: { member: { role: 'other', isSuperseded: false } },
  superseded: { member: { role: 'barred', isSuperseded: true } },
  following: { copy: { state: 'following', history: 'h' } },
  late: { copy: { state: 'following', history: 'h' } },
  loading: { copy: { state: 'loading', history: 'h' } },
  cutOff: { copy: { state: 'following', history: 'h' }, problem: 'the store does not answer' },
  empty: { copy: { state: 'waiting', history: '' } },
  unpaired: undefined,
};

/**
 * Runs a pod's script against admin ports that give these reports, with a stand-in for `ledgermq`.
 * @param site such as `leader member / following`, for two groups. A replica `down` ends its connections, and `late`
 * only its first
 */
async function run(kind: 'Job' | 'Pod', site: string) {
  let lateCalls = 0;
  await using server = createServer((request, response) => {
    const name = request.url?.split('/')[1] ?? '';
    if (name === 'down' || (name === 'late' && lateCalls++ === 0)) response.destroy();
    else if (request.headers.authorization !== 'Bearer secret') response.writeHead(401).end();
    else response.end(JSON.stringify({ standby: REPORTS[name] }));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const ports = site.split(' / ').map((group, at) => ['ab'[at], group.split(' ').map((name) => `${origin}/${name}`)]);
  const { directory } = tempDisk();
  const programs = { ledgermq: ': >asked; echo "hello from $2"', sleep: '', seq: 'echo 1 2' };
  for (const [name, script] of Object.entries(programs))
    writeFileSync(join(directory, name), `#!/bin/sh\n${script}\n`, { mode: 0o700 });
  writeFileSync(join(directory, 'token'), 'secret\n');
  const container = podOf(kind).containers[0] as Container;
  const env = {
    PATH: [directory, dirname(process.execPath), process.env['PATH']].join(':'),
    SITE_STATE: variablesOf(container)['SITE_STATE'],
    ADMIN_PORTS: JSON.stringify(Object.fromEntries(ports)),
    ADMIN_TOKEN_FILE: 'token',
  };
  const [shell = '', ...words] = [...container.command, ...(container.args ?? [])];
  return await new Promise((resolve) =>
    execFile(shell, words, { cwd: directory, env }, (error, stdout, stderr) =>
      resolve({ status: error?.code ?? 0, isClient: existsSync(join(directory, 'asked')), log: stdout + stderr }),
    ),
  );
}

describe('the Job', () => {
  test.each(['following following down', 'loading empty', 'cutOff', 'superseded member', 'leader / following'])(
    'succeeds without the brokers, and says so, at a site with: %s',
    async (site) => {
      expect(await run('Job', site)).toEqual({
        status: 0,
        isClient: false,
        log: expect.stringContaining('are not applied'),
      });
    },
  );

  test.each(['leader following superseded', 'leader / empty empty', 'member down', 'unpaired'])(
    'turns to the brokers at a site with: %s',
    async (site) => {
      expect(await run('Job', site)).toMatchObject({ status: 0, isClient: true });
    },
  );
});

test.each([
  ['leader member / leader', 0, true, 'hello from'],
  ['following following / following', 0, false, 'group b: following'],
  ['late', 0, false, 'group a: following'],
  ['following down', 1, false, '/down: '],
  ['cutOff', 1, false, 'the store does not answer'],
  ['superseded', 1, false, 'neither serves nor follows'],
  ['leader / following', 1, false, 'neither serves nor follows'],
])('`helm test` at a site with: %s', async (site, status, isClient, text) => {
  expect(await run('Pod', site)).toEqual({ status, isClient, log: expect.stringContaining(text) });
});
