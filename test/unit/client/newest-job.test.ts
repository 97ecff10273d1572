import { expect, test } from 'vitest';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { findNewestJob } from '../../../src/client/results/newest-job.ts';

test.each([
  ['names a job if the other broker group still has its log of that time', 200, 'A'],
  ['names none if the other broker group may have deleted a newer one', 201, undefined],
])('a key %s', async (_, deletedUntilMs, msgId) => {
  const answers = {
    a: { job: { msgId: 'A', storedMs: 100, hadKeyMs: 200 }, deletedUntilMs: 0 },
    b: { deletedUntilMs },
  };
  const core = {
    router: { find: async () => ({ route: { placement: [{ brokerName: 'a' }, { brokerName: 'b' }] } }) },
    askLeader: async (brokerName: 'a' | 'b') => ({ body: answers[brokerName] }),
  } as unknown as ClientCore;
  expect((await findNewestJob(core, { topic: 'T', group: 'T', dedupKey: 'k' }))?.msgId).toBe(msgId);
});
