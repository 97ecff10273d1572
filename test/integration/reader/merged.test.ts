import { expect, onTestFinished, test } from 'vitest';
import { newestRecord } from '../../../src/client/admin/topics/topic-plan.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { SecureBroker } from './secure-broker.ts';

test('the messages from before a merge belong to the merged topic', { timeout: 120_000 }, async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const admin = broker.client.admin();
  await admin.createTopic('mails', { queues: 1 });
  await broker.client.producer().send({ topic: 'mails', body: 'hidden' });

  const hidden = newestRecord('mails', await admin.topics(['mails']));
  const topicId = hidden.topicId + 1;
  using session = await broker.session();
  await session.leader(Op.topicPut, { ...hidden, topicId, version: 2, replaces: hidden.topicId });
  // Only a later write shows that the merge is committed.
  await admin.createTopic('other', { queues: 1 });

  expect(await broker.exported('mails', '--from', broker.path('data'), '--incarnation', String(topicId))).toHaveLength(
    1,
  );
});
