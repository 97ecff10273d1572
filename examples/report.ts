/**
 * Results, progress, and a job that waits for jobs. A report is exported in three parts, page by page. The first worker
 * is killed in the middle of a part, and the second goes on at that page. The mail is sent when all parts are done.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

const PAGES = 4;

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
const parts = client.jobs<{ region: string }>('report-parts', { keepResult: true });
const mails = client.jobs<{ to: string }>('report-mails', { keepResult: 'state' });

/** @param afterPage called when a page is written and its progress stored */
function exportParts(afterPage: (page: number) => unknown = () => {}): Promise<unknown> {
  return parts.work(
    async (job) => {
      const { region } = job.data;
      const first = (await job.lastProgress<number>()) ?? 0;
      if (first > 0) console.log(`${region}: goes on after page ${first}`);
      for (let page = first + 1; page <= PAGES; page++) {
        await sleep(250); // writes the page
        await job.setProgress(page);
        afterPage(page);
      }
      return { file: `${region}.csv` };
    },
    // A short reservation brings the jobs of a dead worker back soon.
    { invisibleMs: 6_000 },
  );
}

if (process.argv[2] === 'crash') {
  await exportParts((page) => page === 2 && process.kill(process.pid, 'SIGKILL'));
  await once(process, 'disconnect');
} else {
  for (const queue of [parts, mails]) await queue.create({ queues: 1 });

  const north = await parts.add({ region: 'north' });
  const [, signal] = await once(fork(import.meta.filename, ['crash']), 'exit');
  console.log(`the worker died of ${signal} after page ${(await parts.state(north))?.progress}`);

  const others = await parts.addMany([{ body: { region: 'south' } }, { body: { region: 'west' } }]);
  const mail = await mails.add({ to: 'ann@example.com' }, { after: [north, ...others] });

  await mails.work(async (job) => {
    const files = (await job.earlier<{ file: string }>()).map(({ result }) => result?.file);
    console.log(`mailed ${files.join(', ')} to ${job.data.to}`);
  });
  await exportParts();

  await mails.result(mail, { timeoutMs: 120_000 });
  console.log('the report is done');
}
