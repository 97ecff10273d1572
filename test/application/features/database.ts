import assert from 'node:assert/strict';
import { SqliteOutcomes } from '../../../src/index.ts';
import type { Job } from '../account.ts';
import type { Feature } from '../feature.ts';

export const database: Feature = {
  name: 'database',
  promise: 'the job of a database producer runs exactly if its transaction has committed',
  queues: ['mails', 'hooks'],
  async round(stage) {
    const { setup, web } = stage.application;
    const group = stage.unique();
    using orders = setup.createDatabase(group);
    orders.exec('CREATE TABLE orders (id TEXT PRIMARY KEY)');
    const store = new SqliteOutcomes(orders, { clock: setup.clock });
    await using producer = web.databaseProducer({ ...setup.timeouts?.producer, group, store });

    const jobs: Job[] = [];
    for (const isDeclined of [true, false, false]) {
      const { job, message } = stage.prepare({});
      const sent = stage.application.send(() =>
        producer.sendInTransaction({ ...message, topic: stage.queue.name }, (tx) => {
          tx.prepare('INSERT INTO orders VALUES (?)').run(job.id);
          if (isDeclined) throw new Error('the card is declined');
        }),
      );
      await sent.catch((error: Error) => {
        // During an outage, the broker's check can come before the answer to the send. The transaction then must not
        // commit.
        const isLate = /DEADLINE_EXCEEDED/.test(error.message) && stage.application.wasDisturbedSince(job.addedMs);
        if (!isLate) assert.match(error.message, /declined/);
        job.fate = 'unstored';
      });
      const isSaved = orders.prepare('SELECT 1 FROM orders WHERE id = ?').get(job.id) !== undefined;
      assert.equal(isSaved, job.fate === 'finished');
      if (isSaved) jobs.push(job);
    }
    // The producer stays open meanwhile, because it may have to answer a check.
    await stage.untilRun('finished', ...jobs);
  },
  audit(jobs) {
    assert.deepEqual(
      new Set(jobs.filter(({ tag }) => tag === this.name).map(({ fate }) => fate)),
      new Set(['finished', 'unstored']),
    );
  },
};
