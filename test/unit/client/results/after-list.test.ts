import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { encodeAfter } from '../../../../src/client/results/after-list.ts';
import { decodeAfter, isAfterFor, MAX_AFTER_JOBS } from '../../../../src/protocol/after-list.ts';
import { joinMessageId } from '../../../../src/protocol/message-id.ts';

const jobOf = (topic: string, queueId: number, client: number, low: number) => ({
  topic,
  resultGroup: `${topic}-workers`,
  brokerName: queueId % 2 === 0 ? 'a' : 'b',
  queueId,
  msgId: joinMessageId(client.toString(16).toUpperCase().padStart(16, '0'), low),
  offset: null,
});
type Job = ReturnType<typeof jobOf>;
const named = (jobs: readonly Job[]) =>
  jobs.map(({ topic, resultGroup: group, brokerName, msgId }) => ({ topic, group, brokerName, msgId }));

test('any list is read as it was written', async () => {
  const job = fc
    .tuple(fc.constantFrom('T', 'U'), fc.nat(3), fc.nat(2), fc.maxSafeNat())
    .map((fields) => jobOf(...fields));
  await fc.assert(
    fc.property(fc.array(job), fc.boolean(), (jobs, runsAfterFailures) => {
      expect(decodeAfter(encodeAfter('g', jobs, runsAfterFailures))).toEqual({ jobs: named(jobs), runsAfterFailures });
    }),
  );
});

test('only the named group obeys it', () => {
  const value = encodeAfter('mails', [jobOf('T', 0, 1, 0)], false);
  expect(['mails', 'mail', 'mails2'].map((group) => isAfterFor(value, group))).toEqual([true, false, false]);
});

test('the longest list fits although keys scatter its jobs over 24 queues, in small batches', async () => {
  const queueIds = await fc.sample(fc.noBias(fc.nat(23)), { numRuns: MAX_AFTER_JOBS, seed: 1 });
  const batches = new Map<number, number>();
  let taken = 0;
  const jobs = queueIds.map((queueId) => {
    let low = batches.get(queueId) ?? 0;
    if (low % 8 === 0) low = 8 * taken++;
    batches.set(queueId, low + 1);
    return jobOf('T', queueId, 1, low);
  });
  expect(decodeAfter(encodeAfter('g', jobs, false)).jobs).toEqual(named(jobs));
});

test('a list that does not fit is refused with a remedy', async () => {
  const clients = await fc.sample(fc.noBias(fc.maxSafeNat()), { numRuns: MAX_AFTER_JOBS, seed: 1 });
  const jobs = clients.map((client) => jobOf('T', 0, client, 0));
  expect(() => encodeAfter('g', jobs, false)).toThrow('let several jobs wait for parts of them');
});
