import { expect, test } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../src/base/task.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { consumerLags } from '../../../../src/server/monitoring/consumer-lag.ts';
import { addFlows, type FlowTotal } from '../../../../src/server/monitoring/flows.ts';
import { PopBroker } from '../../../tools/support/pop-broker.ts';

test('the counters of a group begin at 0, follow its backlog, and do not fall when its offsets are reset', async () => {
  const broker = new PopBroker();
  const session = broker.session();
  let totals = new Map<string, FlowTotal>();
  const scrape = async (): Promise<number[]> => {
    totals = atOnce(
      addFlows(totals, await consumerLags(broker.machine, broker.scheduler, broker.replica.logTimeMs()), NO_LIMIT),
    );
    return [...totals.values()].flatMap(({ arrived, ended }) => [arrived, ended]);
  };
  const finish = async (maxMessages: number): Promise<unknown> =>
    broker.ack(session, await broker.pop(session, { maxMessages }));
  broker.fill(10);
  await finish(2);
  expect(await scrape()).toEqual([0, 0]);
  broker.fill(5);
  await finish(3);
  expect(await scrape()).toEqual([5, 3]);
  broker.ask(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 0 });
  broker.fill(1);
  expect(await scrape()).toEqual([5, 3]);
  await finish(4);
  expect(await scrape()).toEqual([5, 7]);
});
