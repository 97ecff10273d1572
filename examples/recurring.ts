/**
 * Recurring work with schedules. The brokers store one message for each due time, and any worker of the group handles
 * it. So a job runs once however many processes there are, and none of them needs a timer or a lock.
 *
 * Setting an equal definition changes nothing, so every process sets its schedules when it starts.
 */
import { type JobHandler, LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
const reports = client.jobs('reports');
await reports.create({ queues: 1 });

const nightly = await reports.setSchedule('nightly', {
  cron: '0 5 * * *',
  timeZone: 'Europe/Berlin',
  job: { body: 'sales' },
});
console.log('next nightly report:', new Date(nightly.nextDueAtMs[0] as number).toISOString());

// With the same ordering key for all its jobs and `ordered: 'key'`, a slow run never overlaps with the next one.
const name = `status-${Date.now()}`;
await reports.setSchedule(name, { everyMs: 1_000, missed: 'all', job: { body: 'status', orderingKey: name } });

const RUNS = 3;
let runs = 0;
const { promise: done, resolve } = Promise.withResolvers<void>();
const report: JobHandler = ({ schedule }) => {
  if (schedule?.name !== name || runs === RUNS) return;
  const { dueAtMs, previousDueAtMs } = schedule;
  console.log(
    `run ${++runs}${previousDueAtMs === null ? '' : `, due ${dueAtMs - previousDueAtMs} ms after the one before`}`,
  );
  if (runs === RUNS) resolve();
};
await reports.work(report, { ordered: 'key' });
await done;

// Schedules live in the cluster, and would go on after this program has ended.
for (const each of ['nightly', name]) await reports.removeSchedule(each);
