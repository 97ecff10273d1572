import { writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { makeCertificate } from './security.ts';
import type { Site } from './site.ts';

const WAIT = '-n ledgermq --wait --wait-for-jobs --timeout 8m';
const UPGRADE = `helm upgrade --install ledgermq ./k8s ${WAIT} -f values.json`;
const FIRST = { queues: 2, concurrency: 5, secretName: 'first', groups: ['a'] };

function valuesOf({ queues, concurrency, secretName, groups }: typeof FIRST): object {
  return {
    groups,
    replicas: 1,
    security: { enabled: true },
    settings: { featureLevelAutoRaise: 'off' },
    resources: { limits: { cpu: 1 } },
    definitions: {
      topics: [{ name: 'mails', queues }],
      jobQueues: [{ topic: 'mails' }],
      groupSettings: [{ group: 'mails', maxAttempts: 5 }],
      groupLimits: [{ group: 'mails', topic: 'mails', concurrency }],
      users: [{ name: 'shop', passwordFile: '/passwords/shop' }],
    },
    extra: {
      volumes: [{ name: 'passwords', secret: { secretName, defaultMode: 0o440 } }],
      volumeMounts: [{ name: 'passwords', mountPath: '/passwords' }],
    },
  };
}

/** A release that a tool may roll back: its feature level is held. Its namespace has a quota. */
export function heldLevel(site: Site): void {
  const upgrade = (changes: Partial<typeof FIRST> = {}): Promise<string> => {
    writeFileSync(site.path('values.json'), JSON.stringify(valuesOf({ ...FIRST, ...changes })));
    return site.run(UPGRADE);
  };
  const exported = async (): Promise<unknown> => JSON.parse(await site.ledgermq('definitions export'));
  const jobs = (): Promise<string> => site.kubectl("get jobs -o 'jsonpath={.items[*].metadata.uid}'");

  site.scenario('with a held level and a quota, the Job and helm test succeed', async () => {
    await site.run(`kubectl create namespace ${site.namespace}`);
    await site.kubectl('create quota processors --hard=limits.cpu=4');
    for (const name of ['first', 'second'])
      await site.kubectl(`create secret generic ${name} --from-literal=shop="$(openssl rand -hex 16)"`);
    await makeCertificate(site);
    await upgrade();
    expect(await site.run('helm test ledgermq -n ledgermq --logs')).toContain('hello from helm-test');
  });

  site.scenario('helm rollback brings the definitions back, although a topic has grown', async () => {
    await upgrade({ queues: 4, concurrency: 500 });
    expect(await exported()).toMatchObject({ topics: [{ queues: 4 }], groupLimits: [{ concurrency: 500 }] });
    await site.run(`helm rollback ledgermq ${WAIT}`);
    expect(await exported()).toMatchObject({ topics: [{ queues: 4 }], groupLimits: [{ concurrency: 5 }] });
  });

  site.scenario('the same secret runs no Job, and another one sets its passwords', async () => {
    const before = await jobs();
    await upgrade();
    expect(await jobs()).toBe(before);
    await upgrade({ secretName: 'second' });
    await site.settled(1);
    await site.kubectl(
      'exec ledgermq-a-0 -- env LEDGERMQ_USER=shop LEDGERMQ_PASSWORD_FILE=/passwords/shop ledgermq topic list',
    );
  });

  site.scenario('an added broker group takes the level of the cluster', async () => {
    await site.ledgermq('cluster upgrade');
    await upgrade({ secretName: 'second', groups: ['a', 'b'] });
    const group = { replicas: [{ featureLevel: NEWEST_FEATURE_LEVEL }] };
    expect(JSON.parse(await site.ledgermq('cluster status --json'))).toMatchObject({ groups: [group, group] });
  });
}
