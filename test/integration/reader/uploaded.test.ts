import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { History } from '../../../src/archive/history.ts';
import { openArchive } from '../../../src/cli/input/archive-flags.ts';
import { SecureBroker } from './secure-broker.ts';

test('an archive that a broker has uploaded is exported, replayed and verified in depth', {
  timeout: 180_000,
}, async () => {
  const broker = await SecureBroker.start((directory) => {
    mkdirSync(join(directory, 'archive'));
    return { archiveUrl: join(directory, 'archive'), archiveKeyFile: 'none' };
  });
  onTestFinished(() => broker.stop());
  const from = ['--from', broker.path('archive')];
  const [admin, producer] = [broker.client.admin(), broker.client.producer({ compressType: 'none' })];
  for (const topic of ['orders', 'filler']) await admin.createTopic(topic, { queues: 1 });
  for (let n = 0; n < 5; n++) {
    await producer.send({ topic: 'orders', body: String(n) });
    await producer.send({ topic: 'filler', body: new Uint8Array(4_000_000) });
  }
  const orders = await broker.exported('orders');
  await admin.deleteTopic('orders');
  expect((await broker.cli('archive', 'sync')).exit).toBe(0);

  expect(await broker.exported('orders', ...from)).toEqual(orders);
  expect(
    (await broker.cli('archive', 'replay', 'orders', ...from, '--create', '--progress-file', broker.path('progress')))
      .exit,
  ).toBe(0);
  expect(await broker.exported('orders')).toMatchObject(orders.map(({ msgId, offset }) => ({ msgId, offset })));
  const verified = await broker.cli('archive', 'verify', ...from, '--deep', '--json');
  expect(JSON.parse(verified.stdout)).toMatchObject({ histories: [{ problems: [], comparedSnapshots: 1 }] });

  // Only a replay shows that an intact snapshot has another state than the log gives.
  const store = await openArchive(broker.path('archive'), {}, {});
  onTestFinished(() => store.close());
  const [history] = (await History.find(store)) as [History];
  const { meta, state } = await history.snapshot(history.info.segmentBytes);
  await history.putSnapshot({ meta: { ...meta, stateDigest: 1 }, state });
  expect((await broker.cli('archive', 'verify', ...from)).exit).toBe(0);
  expect(await broker.cli('archive', 'verify', ...from, '--deep')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('has the digest 1'),
  });
});
