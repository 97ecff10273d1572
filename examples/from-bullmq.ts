/**
 * A shop's mailer, ported from BullMQ: priorities, job ids, retries, a rate limit and a cron job. Comments that begin
 * with "BullMQ" show the original code. docs/guide/coming-from-bullmq.md explains the differences.
 */
import { type JobHandler, LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

type Mail = { to: string };

// BullMQ: const queue = new Queue('shop-mails', { connection });
await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
const mails = client.jobs<Mail>('shop-mails');
await mails.create({ priorities: 3 });

// BullMQ: { bulk: 10, normal: 5, urgent: 1 }. Here the higher number goes first.
const PRIORITY = { bulk: 0, normal: 1, urgent: 2 };

// BullMQ: await queue.add('newsletter', { to }, { priority: PRIORITY.bulk });
await mails.add({ to: 'ann@example.com' }, { tag: 'newsletter', priority: PRIORITY.bulk });
await mails.add({ to: 'bob@down.example' }, { tag: 'invoice', priority: PRIORITY.normal });
await mails.add({ to: 'cy@example.com' }, { tag: 'password-reset', priority: PRIORITY.urgent });

// BullMQ: await queue.add('receipt', { to }, { priority: PRIORITY.normal, jobId: `receipt-${orderId}` });
const receipt = {
  tag: 'receipt',
  priority: PRIORITY.normal,
  dedupKey: `receipt-${Date.now()}`,
  dedupUntil: 'finished',
} as const;
for (const notice of [1, 2]) {
  const { duplicate } = await mails.add({ to: 'di@busy.example' }, receipt);
  console.log(`payment notice ${notice}: ${duplicate ? 'a duplicate' : 'receipt queued'}`);
}

// BullMQ: await queue.upsertJobScheduler('digest', { pattern, tz }, { name: 'digest', data: { to }, opts: { priority:
// PRIORITY.bulk } });
await mails.setSchedule('digest', {
  cron: '* * * * * *', // every second, so that the example ends soon; daily at 7:00 is '0 7 * * *'
  timeZone: 'Europe/Berlin',
  job: { tag: 'digest', body: { to: 'owner@example.com' }, priority: PRIORITY.bulk },
});

// BullMQ: limiter: { max: 5, duration: 1_000 } in the options of each worker
await mails.limit({ messages: 5, perMs: 1_000 });

/** Stands for a mail service, where one domain is down and another one refuses each first attempt. */
function sendMail(to: string, attempt: number): void {
  if (to.endsWith('@down.example')) throw new Error('the server is down');
  if (to.endsWith('@busy.example') && attempt === 1) throw new Error('the server is busy');
}

const outcomes = new Map(
  ['password-reset', 'invoice', 'receipt', 'newsletter', 'digest'].map((name) => [
    name,
    Promise.withResolvers<string>(),
  ]),
);
const attempts: { name: string; atMs: number }[] = [];

const handler: JobHandler<Mail> = ({ tag: name = '', data }, { attempt }) => {
  if (name !== 'digest') attempts.push({ name, atMs: performance.now() });
  sendMail(data.to, attempt);
  // BullMQ: worker.on('completed', …)
  outcomes.get(name)?.resolve(`sent in attempt ${attempt}`);
};

// BullMQ: const worker = new Worker('shop-mails', (job) => sendMail(job.data.to), { connection, limiter });
const startMs = performance.now();
await mails.work(handler, {
  concurrency: 1, // BullMQ's default; here it is 20
  // BullMQ: defaultJobOptions: { attempts: 3, backoff: { type: 'exponential', delay: 50 } } in the options of the queue
  maxAttempts: 3,
  retryBackoffBaseMs: 50,
  retryJitter: false,
  // BullMQ: worker.on('failed', …) and worker.on('error', …)
  onError: (error, failed) => {
    if (failed === undefined) console.error(error);
    else if (failed.isLastAttempt)
      outcomes.get(failed.message.tag ?? '')?.resolve(`given up after ${failed.attempt} attempts, ${error}`);
  },
});

for (const [name, { promise }] of outcomes) console.log(`${name}: ${await promise}`);
console.log(`began in this order: ${[...new Set(attempts.map(({ name }) => name))].join(', ')}`);
console.log(
  `${attempts.length} attempts at these took ${Math.round(Math.max(...attempts.map(({ atMs }) => atMs)) - startMs)} ms`,
);

// BullMQ: await queue.removeJobScheduler('digest');
await mails.removeSchedule('digest');
