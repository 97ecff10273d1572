import { expect, test } from 'vitest';
import type { AdminSession } from '../../../../src/cli/connection/admin-session.ts';
import { ClusterMessages, queueParts } from '../../../../src/cli/messages/cluster-messages.ts';
import { LineMaker } from '../../../../src/cli/messages/message-line.ts';
import { type ErrorCode, LedgerError } from '../../../../src/protocol/errors.ts';
import type { RequestOp } from '../../../../src/protocol/operations.ts';
import { SmallDisks } from '../../broker/storage/retention/backlog/small-disks.ts';

function sessionOf(disks: SmallDisks): AdminSession {
  const leader = async (op: RequestOp, request: never) => {
    const id = disks.broker.request(disks.session, op, request);
    await disks.settle();
    const body = disks.session.answers.get(id);
    if (typeof body === 'string') throw new LedgerError(body as ErrorCode);
    return { brokerName: 'a', body, raw: disks.session.raws.get(id) };
  };
  const leaders = async (op: RequestOp, request: never) => ({ answers: [await leader(op, request)], failed: [] });
  return { leader, leaders } as unknown as AdminSession;
}

test.each([
  { deletion: 'nothing', lines: 7 },
  { deletion: 'a further gap', lines: 5 },
  { deletion: 'a trim', lines: 0 },
])('an export counts what $deletion deletes meanwhile, and no earlier gap', async ({ deletion, lines }) => {
  const disks = new SmallDisks();
  const thin = (to: number): void =>
    disks.run({ type: 'thin', topicId: 1, queueId: 0, to, wantedFrom: to, cause: 'age' });
  disks.broker.markRead('jobs');
  disks.sendJobs(10);
  disks.fill(3);
  thin(3);
  const session = sessionOf(disks);
  const parts = await queueParts(session, 'jobs', {}, null);

  if (deletion === 'a further gap') thin(5);
  if (deletion === 'a trim') await disks.check(4);
  const messages = new ClusterMessages(session, new LineMaker(), null);
  const read: unknown[] = [];
  const progress: number[] = [];
  for await (const line of messages.read(parts, [], (done) => progress.push(done))) read.push(line);
  expect([read.length, messages.expiredMessages]).toEqual([lines, 7 - lines]);
  expect(progress).toEqual([7]);
});
