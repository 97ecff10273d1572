import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { simulate } from '../../jobs/cluster.ts';

const password = 'a password for all';
const DENIED = { code: 'NO_PERMISSION' };
const sub = (...resources: string[]) => resources.map((resource) => ({ resource, actions: ['Sub'] }));

test('no kind of consumer starts without its permissions', async () => {
  await using broker = await OneBroker.start((directory) => {
    writeFileSync(join(directory, 'password'), password);
    return { clientAccess: 'enforce', adminPasswordFile: join(directory, 'password') };
  });
  const clientOf = (user: string): LedgerClient =>
    new LedgerClient({ endpoints: broker.endpoint, credentials: { user, password }, logger: false });
  await using root = clientOf('admin');
  const users = root.admin().users();
  await root.admin().createTopic('orders');
  await users.create('withoutGroup', { password, permissions: sub('Topic:*') });
  await users.create('withoutTopic', { password, permissions: sub('Group:billing') });
  const handler = (): void => {};

  for (const user of ['withoutGroup', 'withoutTopic']) {
    for (const start of [{}, { consumeFromWhere: 'first' }, { consumeFromWhere: 'last' }] as const) {
      await using client = clientOf(user);
      const options = { group: 'billing', topic: 'orders', ...start };
      const starts = [
        () => client.consumer({ ...options, handler }).start(),
        () => client.consumer({ ...options, handler, topic: 'missing' }).start(),
        () => client.consumer({ ...options, handler, messageModel: 'broadcasting' }).start(),
        () => client.consumer(options)[Symbol.asyncIterator]().next(),
        () => client.popConsumer({ ...options, handler }).start(),
      ];
      for (const each of starts) await expect(each()).rejects.toMatchObject(DENIED);
    }
  }

  await using client = clientOf('withoutGroup');
  const options = { group: 'billing', topic: 'orders', consumeFromWhere: 'first', handler } as const;
  const consumer = client.consumer(options);
  await expect(consumer.start()).rejects.toMatchObject(DENIED);
  await users.update('withoutGroup', { permissions: sub('Topic:*', 'Group:billing') });
  await consumer.start();
  expect(await root.admin().lag('billing')).toBe(0);

  // The client has an open consumer of the group and topic, so only the join shows that the permission is gone.
  await users.update('withoutGroup', { permissions: sub('Topic:*') });
  await expect(client.consumer(options).start()).rejects.toMatchObject(DENIED);

  // A pop consumer has no join, so the client must forget the check of a closed consumer.
  await consumer.close();
  await expect(client.popConsumer(options).start()).rejects.toMatchObject(DENIED);
  await users.update('withoutGroup', { permissions: sub('Topic:*', 'Group:mails') });
  const worker = client.popConsumer({ ...options, group: 'mails' });
  await worker.start();
  await worker.close();
  await users.update('withoutGroup', { permissions: sub('Topic:*') });
  await expect(client.popConsumer({ ...options, group: 'mails' }).start()).rejects.toMatchObject(DENIED);
}, 60_000);

test("the check does not release the filter of the client's other consumer", () =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('orders');
    const pop = (filter: string) => client.popConsumer({ group: 'billing', topic: 'orders', filter }).pop(1, 0);

    await pop('paid');
    await expect(pop('shipped')).rejects.toMatchObject({ code: 'GROUP_MODE_CONFLICT' });
  }));
