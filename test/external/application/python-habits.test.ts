/**
 * The guide's Python worker with the habits of python_habits.py. Only the handler's own journal says what has happened.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';

const PROGRAM = join(import.meta.dirname, 'python_habits.py');
const GUIDE = join(import.meta.dirname, '../../../docs/guide/http-workers.md');
const PATIENCE_MS = 180_000;

interface Habits {
  readonly touches: string[];
  readonly errors: number;
  readonly values: string[];
  readonly lazy: string[];
}

/** Each value meets each touch and each kind of result. Every other job first fails with one of the errors. */
function jobsOf({ touches, errors, values }: Habits) {
  const all = values.flatMap((value) =>
    touches.flatMap((touch) => ([false, 'state', true] as const).map((keepResult) => ({ value, touch, keepResult }))),
  );
  return all.map((job, at) => ({ ...job, name: `job ${at}`, error: at % 2 === 0 ? null : (at >> 1) % errors }));
}

test('no habit of a handler loses a job or repeats its work', { timeout: 2 * PATIENCE_MS }, async () => {
  await using broker = await OneBroker.start(() => ({}));
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  const queue = client.jobs('habits');
  await client.admin().createTopic('habits', { queues: 1 });
  await queue.register();
  await client.admin().setGroupSettings('habits', { retryDelaysMs: [10], maxAttempts: 200 });

  const env = { PATH: process.env['PATH'], QUEUE_URL: `http://127.0.0.1:${broker.port}/v1/queues/habits` };
  const worker = spawn('python3', [PROGRAM, GUIDE], { env });
  onTestFinished(() => void worker.kill('SIGKILL'));
  let lastErrors = '';
  worker.stderr.on('data', (text) => (lastErrors = `${lastErrors}${text}`.slice(-2_000)));
  const closed = once(worker, 'close');
  const crashed = closed.then(() => Promise.reject(new Error(`the worker has ended: ${lastErrors}`)));

  const journal: Record<string, unknown>[] = [];
  const lines = createInterface(worker.stdout).on('line', (line) => journal.push(JSON.parse(line)));
  await Promise.race([once(lines, 'line'), crashed]);
  const habits = journal.shift() as unknown as Habits;
  const jobs = jobsOf(habits);
  const added = await queue.addMany(jobs.map((job) => ({ body: job, keepResult: job.keepResult })));

  await Promise.race([queue.idle({ timeoutMs: PATIENCE_MS }), crashed]);
  worker.kill('SIGKILL');
  await closed;

  for (const [at, job] of jobs.entries()) {
    const sent = added[at] as (typeof added)[number];
    const body = JSON.stringify(job);
    const bodies = journal.filter(({ msgId }) => msgId === sent.msgId).map(({ saw }) => saw);
    const returned = journal.find((entry) => entry['returned'] === job.name);
    const outcome = job.keepResult === false ? await queue.state(sent) : await queue.outcome(sent);
    const isLazy = habits.lazy.includes(job.value);

    expect(new Set(bodies), body).toEqual(new Set([body]));
    expect(journal.filter(({ done }) => done === job.name).length, body).toBe(isLazy ? 0 : 1);

    if (isLazy)
      expect(outcome, body).toMatchObject({
        state: 'deadLetter',
        reason: expect.stringContaining('before it returns'),
      });
    else if (job.keepResult !== true) expect(outcome, body).toMatchObject({ state: 'finished' });
    else if (returned !== undefined)
      expect(outcome, body).toMatchObject({ state: 'finished', result: returned['result'] });
    else
      expect(outcome, body).toMatchObject({
        state: 'deadLetter',
        reason: expect.stringMatching(/^the work was done.*Error/s),
      });
  }
});
