import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import { VERSION } from '../../../../src/base/version.ts';
import { runbook } from './runbook.ts';
import { until } from './shell.ts';
import type { Site } from './site.ts';

const logs = runbook('kubernetes.md', 'Topics and users')(0);
const UPGRADE = 'helm upgrade shop ./shop -n ledgermq --wait --wait-for-jobs --timeout 6m -f values.json';
const MAILS = {
  topics: [{ name: 'mails' }],
  jobQueues: [{ topic: 'mails' }],
  groupSettings: [{ group: 'mails', maxAttempts: 5 }],
};

/** A worker that is ready only when its queue exists. */
const WORKER = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'worker' },
  spec: {
    terminationGracePeriodSeconds: 1,
    containers: [
      {
        name: 'worker',
        image: `ledgermq:${VERSION}`,
        command: [
          'sh',
          '-c',
          'until ledgermq topic describe mails; do sleep 5; done; touch /tmp/ready; sleep infinity',
        ],
        env: [
          { name: 'LEDGERMQ_ENDPOINT', value: 'ws://ledgermq:7460' },
          { name: 'LEDGERMQ_USER', value: 'admin' },
          { name: 'LEDGERMQ_PASSWORD_FILE', value: '/secrets/password' },
        ],
        volumeMounts: [{ name: 'login', mountPath: '/secrets' }],
        readinessProbe: { exec: { command: ['test', '-e', '/tmp/ready'] }, periodSeconds: 2 },
      },
    ],
    volumes: [{ name: 'login', secret: { secretName: 'ledgermq-admin' } }],
  },
};

function writeParent(site: Site): void {
  const dependencies = [{ name: 'ledgermq', version: '*' }];
  cpSync(site.path('k8s'), site.path('shop/charts/ledgermq'), { recursive: true });
  mkdirSync(site.path('shop/templates'));
  writeFileSync(
    site.path('shop/Chart.yaml'),
    JSON.stringify({ apiVersion: 'v2', name: 'shop', version: '1.0.0', dependencies }),
  );
  writeFileSync(site.path('shop/templates/worker.yaml'), JSON.stringify(WORKER));
}

/** The chart with definitions, inside the chart of an application. */
export function subchart(site: Site): void {
  const setValues = (values: object): void =>
    writeFileSync(
      site.path('values.json'),
      JSON.stringify({ ledgermq: { fullnameOverride: 'ledgermq', replicas: 1, ...values } }),
    );
  const jobs = (): Promise<string> => site.kubectl("get jobs -o 'jsonpath={.items[*].metadata.uid}'");
  const exported = async (): Promise<unknown> =>
    JSON.parse(await site.ledgermq('definitions export --only topics,groupSettings'));

  site.scenario('as a subchart, helm install --wait ends although a worker needs the definitions', async () => {
    writeParent(site);
    setValues({ definitions: MAILS });
    await site.run('helm install shop ./shop -n ledgermq --create-namespace --wait --timeout 6m -f values.json');
    await until('the Job to finish', async () => (await site.run(logs)).includes('+ settings of group mails'));
    await site.kubectl('wait --for=condition=Complete job --all --timeout=5m');
  });

  site.scenario("an upgrade keeps an operator's changes, and other definitions keep a grown topic", async () => {
    await site.ledgermq('topic update mails --queues 16');
    await site.ledgermq('group set mails --max-attempts 9');
    const first = await jobs();
    // Like another image, a label changes the pods of the brokers and of the Job.
    const podLabels = { release: 'second' };
    setValues({ definitions: MAILS, podLabels });
    await site.run(UPGRADE);
    await site.settled(1);
    expect(await jobs()).toBe(first);
    expect(await exported()).toMatchObject({ groupSettings: [{ maxAttempts: 9 }] });

    setValues({ definitions: { ...MAILS, topics: [...MAILS.topics, { name: 'texts' }] }, podLabels });
    await site.run(UPGRADE);
    expect(await exported()).toMatchObject({
      topics: [{ queues: 16 }, { name: 'texts' }],
      groupSettings: [{ maxAttempts: 5 }],
    });
  });

  site.scenario('a refused definition fails the upgrade, and the next one tries it again', async () => {
    setValues({ definitions: { jobQueues: [{ topic: 'later' }] }, podLabels: { release: 'second' } });
    expect(await site.refusal(UPGRADE)).toMatch(/Job.*Failed/);
    expect(await site.run(logs)).toContain('neither the file nor the cluster has the topic later');
    await site.ledgermq('topic create later');
    await site.run(UPGRADE);
    expect(await site.run(logs)).toContain('+ job queue later');
  });
}
