import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import type { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { inLab, type Lab, range } from './lab.ts';

const STEPS = range(12);
const STEP_MS = 800;
/** It cannot be compressed, so a parcel has room for four. */
const body = createHash('shake256', { outputLength: 110_000 }).digest();
/** It has queue 0 of one, and queue 1 of two. */
const orderingKey = 'a';

async function remindersIn({ create, until }: Lab) {
  const queue = await create('j', ['a'], { queues: 1 });
  const ran: number[] = [];
  await queue.work((job) => void ran.push(Number(job.property('step'))), { ordered: 'key' });

  return {
    add: (step: number, delay: object) => queue.add(body, { orderingKey, properties: { step: `${step}` }, ...delay }),
    async expectInOrder(): Promise<void> {
      await until(() => ran.length >= STEPS.length);
      expect(ran).toEqual(STEPS);
    },
  };
}

describe.each<[string, (topics: TopicAdmin) => Promise<unknown>]>([
  ['more queues', (topics) => topics.update('j', { queues: 2 })],
  ['a move', (topics) => topics.move('j', 'b')],
])('in %s, the reminders of a key keep their order across parcels', (_, change) => {
  test.each([
    ['some', 26_000],
    ['all', 40_000],
  ])('if %s of a level are overdue when the command is repeated', (_, pauseMs) =>
    inLab(async (lab) => {
      const reminders = await remindersIn(lab);
      for (const step of STEPS) {
        await reminders.add(step, { delayTimeLevel: 4 });
        await lab.sleep(STEP_MS);
      }

      await expect(change(lab.mortal((op) => op === Op.moveJobsOut))).rejects.toThrow();
      await lab.sleep(pauseMs);
      await change(lab.topics);
      await reminders.expectInOrder();
    }),
  );

  test('if the command dies after its first parcel, and the last one that was sent is due first', () =>
    inLab(async (lab) => {
      const reminders = await remindersIn(lab);
      const firstMs = lab.options.io.clock.wallMs() + 30_000;
      for (const step of STEPS.toReversed()) await reminders.add(step, { deliverAt: firstMs + step * STEP_MS });

      const confirms = (op: number, request: object) =>
        op === Op.moveJobsOut && 'stored' in request && request.stored !== 0;
      await expect(change(lab.mortal(confirms))).rejects.toThrow();
      await lab.sleep(60_000);
      await change(lab.topics);
      await reminders.expectInOrder();
    }));
});
