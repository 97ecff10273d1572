import { copyFileSync, writeFileSync } from 'node:fs';
import { afterAll, describe, expect } from 'vitest';
import { S3Server } from '../../backup/s3-server.ts';
import { runbook } from './runbook.ts';
import { Site } from './site.ts';

/** An address of this machine that pods can reach. The store listens there. */
const OWN_ADDRESS = process.env['LEDGERMQ_TEST_OWN_ADDRESS'];
const turnOn = runbook('kubernetes.md', 'Turn it on');
const restore = runbook('kubernetes.md', 'Restore');
const EXPORT = 'message export orders';

/** A release of one replica is archived, and restored beside it as three replicas. */
export function backupAndRestore(): void {
  if (OWN_ADDRESS === undefined) return;
  describe('backup', () => {
    const [original, restored] = [new Site('original').use(), new Site('restored').use()];
    let store: S3Server | undefined;
    afterAll(() => store?.stop());

    original.scenario('turn the archive on', async () => {
      const installed = original.run(
        'helm install ledgermq ./k8s -n ledgermq --create-namespace --wait --set replicas=1',
      );
      store = await S3Server.start(original.path('store'), OWN_ADDRESS);
      await installed;
      copyFileSync(store.credentials.replace('file:', ''), original.path('s3-credentials'));
      writeFileSync(
        original.path('archive.yaml'),
        JSON.stringify({ archive: { url: store.url('ledgermq'), endpoint: store.endpoint } }),
      );
      await original.ledgermq('topic create orders --queues 1');
      await original.ledgermq('send orders --body before');
      await original.run(`${turnOn(0)}\n${turnOn(1)}`);
      const stop = 'helm upgrade ledgermq ./k8s -n ledgermq --reset-then-reuse-values --set restore.enabled=true';
      expect(await original.refusal(stop)).toContain('Restore into a new release');
    });

    restored.scenario('restore it with a Job', async () => {
      for (const file of ['archive.yaml', 'archive-key', 's3-credentials'])
        copyFileSync(original.path(file), restored.path(file));
      const [install = '', createSecret = ''] = restore(0).split('\n');
      await restored.run(install);
      expect(await restored.refusal(restore(2))).toContain('group a is not restored yet');
      expect(await restored.run(`${createSecret}\n${restore(1)}`)).toContain('restored group a');
      await restored.run(restore(2));
      const messages = await original.ledgermq(EXPORT);
      expect(messages).toContain('"before"');
      // The restore has shifted the offsets.
      expect((await restored.ledgermq(EXPORT)).replace(/"offset":\d+0{7},/, '"offset":0,')).toBe(messages);
      expect(await restored.run(restore(3))).toContain('group a resumed');
      await restored.settled(3);
      await restored.ledgermq('send orders --body after');
      expect(await original.ledgermq(EXPORT)).toBe(messages);
    });
  });
}
