import { expect, test } from 'vitest';
import { GroupPort } from '../../../../src/client/admin/group-port.ts';
import { newestIndexed } from '../../../../src/client/admin/job-by-key.ts';
import type { ClientCore } from '../../../../src/client/client-core.ts';

test.each([
  ['names a job if the other broker group still has its log of that time', 200, 'A'],
  ['names none if the other broker group may have deleted a newer one', 201, undefined],
])('a key %s', async (_, deletedUntilMs, msgId) => {
  const answers = {
    a: { job: { msgId: 'A', storedMs: 100, hadKeyMs: 200 }, deletedUntilMs: 0 },
    b: { deletedUntilMs },
  };
  const core = {
    askLeader: async (brokerName: 'a' | 'b') => ({ body: answers[brokerName] }),
  } as unknown as ClientCore;
  const port = new GroupPort(core).only(['a', 'b']);
  expect((await newestIndexed(port, { topic: 'T', group: 'T', key: 'k' }))?.msgId).toBe(msgId);
});
