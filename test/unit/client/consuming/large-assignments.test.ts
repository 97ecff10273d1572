import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { GroupSession } from '../../../../src/client/consuming/group-session.ts';
import { OffsetCommitter } from '../../../../src/client/consuming/offset-committer.ts';
import { ProcessQueue } from '../../../../src/client/consuming/process-queue.ts';
import type { Assignment } from '../../../../src/protocol/operations/groups.ts';
import { MAX_OFFSETS_PER_COMMIT } from '../../../../src/protocol/operations/offsets.ts';
import type { RequestBody } from '../../../../src/protocol/operations.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';

const assignmentOf = (epoch: number): Assignment => ({ group: 'g', member: 'm', epoch, queues: [], revoking: [] });

test.each([
  ['a newer push on the same connection stays in force', 9, 1, 9],
  ['an older push gives way to it', 3, 1, 5],
  ['a push on an earlier connection gives way to it', 9, 2, 5],
])('the response to a join is handled late: %s', async (_, pushedEpoch, generation, expected) => {
  const link = { generation: 1, ready: true };
  const response = Promise.withResolvers<{ body: Assignment }>();
  const core = {
    router: { onBrokerChange: () => () => {}, leader: () => link },
    askLeader: () => response.promise,
  } as unknown as ClientCore;
  const timing = { heartbeatIntervalMs: 1_000, sessionTimeoutMs: 10_000 };
  const options = {
    group: 'g',
    member: 'm',
    topics: ['T'],
    share: { strategy: 'sticky' },
    retries: true,
    begin: null,
    ...timing,
  } as const;
  const epochs: number[] = [];
  const session = new GroupSession('a', core, options, {
    assigned: (_session, { epoch }) => epochs.push(epoch),
    failed: () => {},
  });
  session.join();
  response.resolve({ body: assignmentOf(5) });
  session.take(assignmentOf(pushedEpoch));
  link.generation = generation;
  await nextTurn();
  expect(epochs).toEqual([pushedEpoch, expected]);
});

test('more offsets than one request may have are committed in several', async () => {
  const sizes: number[] = [];
  const askLeader = async (_brokerName: string, _op: number, { offsets }: RequestBody<'offsetCommit'>) => {
    sizes.push(offsets.length);
    return { body: { errors: offsets.map(() => 0) } };
  };
  const queues = Array.from({ length: 2 * MAX_OFFSETS_PER_COMMIT + 1 }, (_, queueId) => {
    const queue = new ProcessQueue({ topic: 'T', brokerName: 'a', queueId }, null, 7, 0);
    queue.nextOffset = 1;
    return queue;
  });
  const core = { io: { clock: new FakeClock() }, askLeader } as unknown as ClientCore;
  const byKey = new Map(queues.map((queue, i) => [String(i), queue]));
  await new OffsetCommitter(core, { group: 'g', member: 'm', intervalMs: 100 }, byKey, {
    failed: () => undefined,
    ownershipRefused: () => {},
  }).close(1_000);
  expect(sizes).toEqual([MAX_OFFSETS_PER_COMMIT, MAX_OFFSETS_PER_COMMIT, 1]);
  expect(queues.every(({ committedOffset }) => committedOffset === 1)).toBe(true);
});
