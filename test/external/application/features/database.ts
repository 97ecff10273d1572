import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { SqliteOutcomes } from '../../../../src/index.ts';
import type { Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { PRODUCER } from '../stage.ts';

export const database: Feature = {
  name: 'database',
  promise: 'the job of a database producer runs exactly if its transaction has committed',
  queues: ['mails', 'hooks'],
  async round(stage) {
    const { setup, web } = stage.application;
    using orders = new DatabaseSync(setup.path(`${stage.queue.name}.db`));
    orders.exec('CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY)');
    await using producer = web.databaseProducer({ ...PRODUCER, group: `${stage.queue.name}-orders`, store: new SqliteOutcomes(orders) });
    const jobs: Job[] = [];
    for (const isDeclined of [true, false, false]) {
      const { job, message } = stage.prepare({});
      const sent = producer.sendInTransaction({ ...message, topic: stage.queue.name }, (tx) => {
        tx.prepare('INSERT INTO orders VALUES (?)').run(job.id);
        if (isDeclined) throw new Error('the card is declined');
      });
      // During an outage, the broker's check can come before the answer to the send. The transaction then must not commit.
      await sent.catch((error: Error) => assert.match(String(error), isDeclined ? /declined|DEADLINE_EXCEEDED/ : /DEADLINE_EXCEEDED/));
      if (orders.prepare('SELECT 1 FROM orders WHERE id = ?').get(job.id) === undefined) job.fate = 'unstored';
      else jobs.push(job);
    }
    // The producer stays open meanwhile, because it may have to answer a check.
    await stage.untilRun('finished', ...jobs);
  },
  audit(jobs) {
    assert.deepEqual(new Set(jobs.filter(({ tag }) => tag === this.name).map(({ fate }) => fate)), new Set(['finished', 'unstored']));
  },
};
