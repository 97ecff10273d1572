import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';

const password = 'a password for all';
const USERS = {
  deployer: ['Create Topic:mails', 'Create Group:mails'],
  withoutGroup: ['Create Topic:mails'],
  sender: ['Pub Topic:mails'],
  worker: ['Sub Topic:mails', 'Sub Group:mails'],
  stranger: ['Pub Topic:other'],
};

test('create() needs the permissions only for what is missing', async () => {
  await using broker = await OneBroker.start((directory) => {
    writeFileSync(join(directory, 'password'), password);
    return { clientAccess: 'enforce', adminPasswordFile: join(directory, 'password') };
  });
  const clientOf = (user: string) =>
    new LedgerClient({ endpoints: broker.endpoint, credentials: { user, password }, logger: false });
  await using admin = clientOf('admin');
  for (const [name, entries] of Object.entries(USERS)) {
    const permissions = entries
      .map((entry) => entry.split(' '))
      .map(([action = '', resource = '']) => ({ resource, actions: [action] }));
    await admin.admin().users().create(name, { password, permissions });
  }
  const createAs = async (user: keyof typeof USERS): Promise<void> => {
    await using client = clientOf(user);
    await client.jobs('mails').create({ priorities: 2 });
  };

  for (const user of ['sender', 'worker'] as const)
    await expect(createAs(user)).rejects.toThrow(/^NO_PERMISSION.*Create.*mails/);
  await expect(createAs('withoutGroup')).rejects.toThrow(/^NO_PERMISSION.*[Gg]roup/);
  await createAs('deployer');

  await createAs('sender');
  await createAs('worker');
  await expect(createAs('stranger')).rejects.toMatchObject({ code: 'NO_PERMISSION' });
}, 60_000);
