import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { buildsForTests, EIGHTH_RELEASE } from './builds.ts';
import { OneReplica } from './one-replica.ts';

const password = 'top secret';
const [last] = buildsForTests(EIGHTH_RELEASE);

test('a broker of 0.7.0 lets no sender register its queue, so the sender adds no job that would not be kept', async () => {
  await using replica = await OneReplica.make(['--client-access', 'enforce']);
  const file = join(replica.dir, 'password');
  writeFileSync(file, password);
  await replica.start(last.program, { LEDGERMQ_ADMIN_PASSWORD_FILE: file });
  const connect = (user: string): LedgerClient =>
    new LedgerClient({ endpoints: replica.endpoint, credentials: { user, password }, logger: false });

  await using admin = connect('admin');
  const permissions = [{ resource: 'Topic:mails', actions: ['Pub'] }];
  await admin.admin().users().create('sender', { password, permissions });
  await admin.admin().createTopic('mails');

  await using sender = connect('sender');
  await expect(sender.jobs('mails').add('refused')).rejects.toThrow(/^NO_PERMISSION.*topic create mails --workers/);
  await admin.jobs('mails').register();
  await sender.jobs('mails').add('kept');
  expect(await admin.admin().lag('mails')).toBe(1);
}, 120_000);
