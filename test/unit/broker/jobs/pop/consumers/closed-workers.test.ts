import { expect, test } from 'vitest';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { INVISIBLE_MS, PopBroker } from '../../../../../tools/support/pop-broker.ts';

const RELEASE_MS = 1_000;

test.each([
  ['is released', false, 1],
  ['stays reserved if a renewal is in the log before the release', true, 0],
])("a closed connection's job %s", async (_title, isRenewed, count) => {
  const broker = new PopBroker(1, undefined, { releaseOnCloseMs: RELEASE_MS });
  broker.fill(1);
  const other = broker.session();
  const worker = broker.session();
  const { checkpoint } = await broker.pop(worker, { consumer: { kind: 'handler' } });

  broker.kill(worker);
  broker.pass(RELEASE_MS - 1);
  const renewal = { group: 'g', topic: 'T', queueId: 0, checkpoint, offsets: [0], invisibleMs: INVISIBLE_MS };
  if (isRenewed) broker.request(other, Op.popRenew, { ...renewal, consumer: 0, ageMs: 0, isHeard: true });
  broker.pass(1);
  broker.replica.settle();

  expect(await broker.pop(other)).toMatchObject({ count });
});
