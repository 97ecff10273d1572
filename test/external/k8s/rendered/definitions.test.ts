import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { tempDisk } from '../../../tools/support/temp-disk.ts';
import type { Container, KubeObject, PodSpec } from '../objects.ts';
import { chartObjects } from '../tools.ts';

type Job = KubeObject & { readonly spec: { readonly template: { readonly spec: PodSpec } } };

const SECURE = '--set secrets.create=false,security.enabled=true';
const MAILS = { topics: [{ name: 'mails' }] };

async function jobOf(definitions: object, flags = ''): Promise<Job> {
  const objects = await chartObjects(`${SECURE} --set-json definitions=${JSON.stringify(definitions)} ${flags}`);
  return objects.find(({ kind }) => kind === 'Job') as Job;
}

const containerOf = (job: Job): Container => job.spec.template.spec.containers[0] as Container;

test('an ordinary Job applies the definitions, as they are written', async () => {
  const definitions = {
    jobQueues: [{ topic: 'mails' }],
    schedules: [{ name: 'n', message: { body: "it's_$(HOME)" } }],
  };
  const job = await jobOf(definitions);
  expect(job.metadata).not.toHaveProperty(['annotations', 'helm.sh/hook']);
  // The next upgrade would create a deleted Job again.
  expect(job.spec).not.toHaveProperty('ttlSecondsAfterFinished');
  expect(JSON.parse(containerOf(job).args?.at(-1)?.replaceAll('$$', '$') ?? '')).toEqual(definitions);
  expect(containerOf(job).env).toContainEqual({ name: 'LEDGERMQ_USER', value: 'admin' });
  expect(await jobOf({})).toBeUndefined();
});

test('the Job gets another name exactly when its pod changes, which Kubernetes would refuse', async () => {
  const [first, setting, ...others] = await Promise.all([
    jobOf(MAILS),
    jobOf(MAILS, '--set settings.retentionHours=24'),
    jobOf({ topics: [{ name: 'texts' }] }),
    jobOf(MAILS, '--set image.tag=next'),
    jobOf(MAILS, '--set groups={a,b}'),
  ]);
  expect(setting).toEqual(first);
  expect(new Set([first, ...others].map(({ metadata }) => metadata.name)).size).toBe(4);
});

test("of the brokers' additions, the Job gets only those with passwords", async () => {
  const extra = {
    envFrom: [{ secretRef: { name: 'variables' } }],
    volumes: ['passwords', 'pass'].map((name) => ({ name, secret: { secretName: name } })),
    volumeMounts: ['passwords', 'pass'].map((name) => ({ name, mountPath: `/${name}` })),
  };
  const additions = async (password: object): Promise<unknown> => {
    const users = ['shop', 'billing'].map((name) => ({ name, ...password }));
    const job = await jobOf({ users }, `--set-json extra=${JSON.stringify(extra)}`);
    return [
      containerOf(job).envFrom,
      job.spec.template.spec.volumes?.slice(3),
      containerOf(job).volumeMounts?.slice(3),
    ];
  };
  expect(await additions({})).toEqual([undefined, [], []]);
  expect(await additions({ passwordVariable: 'SHOP' })).toEqual([extra.envFrom, [], []]);
  expect(await additions({ passwordFile: '/passwords/shop' })).toEqual([
    undefined,
    [extra.volumes[0]],
    [extra.volumeMounts[0]],
  ]);
});

/**
 * Runs the Job's script.
 * @param program stands in for `ledgermq`, and adds a byte to the file `attempts` for each one
 */
async function runWith(program: string) {
  const { directory } = tempDisk();
  for (const [name, script] of Object.entries({ ledgermq: program, sleep: '' }))
    writeFileSync(join(directory, name), `#!/bin/sh\n${script}\n`, { mode: 0o700 });
  const env = { PATH: `${directory}:${process.env['PATH']}` };
  const { args = [] } = containerOf(await jobOf(MAILS));
  const { status, stdout } = spawnSync('sh', ['-c', ...args], { cwd: directory, env });
  return { status, log: String(stdout), attempts: readFileSync(join(directory, 'attempts')).length };
}

/** `command` fails the first `failures` times. */
const runJob = (command: string, failures: number, code: number, text: string) =>
  runWith(
    `[ "$1" = ${command} ] || exit 0; echo >>attempts; [ $(wc -l <attempts) -gt ${failures} ] && exit; echo '${text}' >&2; exit ${code}`,
  );

test.each([
  [3, 'no broker answers', 2],
  [4, 'did not finish in time', 2],
  [1, 'FEATURE_LEVEL: finish the upgrade', 2],
  [1, 'TOO_MANY: 10000 topics', 1],
  [2, 'nothing was changed', 1],
])('after exit code %i with "%s", the Job has made %i attempts', async (code, text, attempts) => {
  const ran = await runJob('definitions', 1, code, text);
  expect(ran).toEqual({ status: attempts === 1 ? code : 0, log: expect.stringContaining(text), attempts });
});

test.each(['raft', 'definitions'])(
  'the Job outlasts a login that is refused to `%s` for a while, but not for ever',
  async (command) => {
    const refusal = 'AUTHENTICATION_FAILED: the user does not exist';
    expect(await runJob(command, 24, 1, refusal)).toMatchObject({ status: 0 });
    const log = expect.stringContaining('the password in the secret ledgermq-admin');
    expect(await runJob(command, 50, 1, refusal)).toEqual({ status: 2, log, attempts: 25 });
  },
);

test('the Job waits without a limit for brokers that do not know their users yet', async () => {
  expect(await runJob('raft', 50, 3, 'NOT_READY: this broker has just started')).toMatchObject({
    status: 0,
    attempts: 51,
  });
});

test('the Job waits without a limit for the feature level that its definitions need, and shows why', async () => {
  const refusal = 'FEATURE_LEVEL: run ledgermq cluster upgrade';
  const ran = await runJob('definitions', 50, 1, refusal);
  expect(ran).toEqual({ status: 0, log: expect.stringContaining(refusal), attempts: 51 });
});

test('the Jobs and the test have a limit for the processor exactly if the brokers have one', async () => {
  const limits = async (flags: string) =>
    (await chartObjects(`--set-json definitions=${JSON.stringify(MAILS)} ${flags}`))
      .filter(({ kind }) => kind === 'Job' || kind === 'Pod')
      .map((object) => JSON.stringify(object).includes('"limits":{"cpu"'));
  expect(await limits('--set resources.limits.cpu=2')).toEqual([true, true, true]);
  expect(await limits('')).toEqual([false, false, false]);
});
