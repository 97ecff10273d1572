import assert from 'node:assert/strict';
import type { Feature } from '../feature.ts';
import { PATIENCE_MS } from '../times.ts';

export const replies: Feature<{ readonly amount: number }> = {
  name: 'request',
  promise: 'a request gets its own reply',
  queues: ['mails'],
  pauseMs: 10_000,
  async round(stage) {
    const amount = stage.random.between(1, 1_000_000);
    const { message } = stage.prepare({ amount });
    await using producer = stage.application.web.producer(stage.application.setup.timeouts?.producer);
    const request = { topic: stage.queue.name, body: message.body, tag: stage.tag };
    const reply = await stage.application.send(() => producer.request(request, { timeoutMs: PATIENCE_MS }));
    assert.deepEqual(reply.data, { total: 4 * amount });
  },
  handle: (job) => job.reply({ total: 4 * job.data.amount }),
};
