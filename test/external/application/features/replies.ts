import assert from 'node:assert/strict';
import type { Feature } from '../feature.ts';
import { PATIENCE_MS, PRODUCER } from '../stage.ts';

export const replies: Feature<{ readonly amount: number }> = {
  name: 'request',
  promise: 'a request gets its own reply',
  queues: ['mails'],
  pauseMs: 1_000,
  async round(stage) {
    const amount = stage.random.between(1, 1_000_000);
    const { message } = stage.prepare({ amount });
    await using producer = stage.application.web.producer(PRODUCER);
    const reply = await producer.request({ topic: stage.queue.name, body: message.body, tag: stage.tag }, { timeoutMs: PATIENCE_MS });
    assert.deepEqual(reply.data, { total: 4 * amount });
  },
  handle: (job) => job.reply({ total: 4 * job.data.amount }),
};
