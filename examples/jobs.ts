/**
 * Background jobs. Two workers share six jobs. One job fails once and is retried. One cannot succeed and becomes a dead
 * letter at once. A long one is interrupted when its worker shuts down, and the other worker does it without a lost
 * attempt.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type JobHandler, LedgerClient, NonRetryableError, type PopConsumer } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });

type Thumbnail = { file: string };
const thumbnails = client.jobs<Thumbnail>('thumbnails');
await thumbnails.create({ queues: 1 });

const FILES = ['film.mov', 'a.png', 'b.png', 'flaky.png', 'notes.txt', 'c.png'];
const filmBegan = Promise.withResolvers<void>();
const allEnded = Promise.withResolvers<void>();
let left = FILES.length;

function ended(text: string): void {
  console.log(text);
  if (--left === 0) allEnded.resolve();
}

function startWorker(release: 'old' | 'new'): Promise<PopConsumer> {
  const handler: JobHandler<Thumbnail> = async ({ data: { file } }, { attempt, closing }) => {
    if (file.endsWith('.txt')) throw new NonRetryableError('not an image');
    if (file === 'flaky.png' && attempt === 1) throw new Error('the storage does not answer');
    if (file === 'film.mov' && release === 'old') {
      filmBegan.resolve();
      // close() aborts this signal at once, which ends the wait with an error.
      await sleep(600_000, undefined, { signal: closing });
    }
    ended(`${file}: done in attempt ${attempt}`);
  };
  return thumbnails.work(handler, {
    concurrency: 2,
    maxAttempts: 3,
    retryBackoffBaseMs: 100,
    onError: (error, failed) => {
      if (failed === undefined) console.error(error);
      else if (failed.isLastAttempt) ended(`${failed.message.data.file}: given up, ${error}`);
    },
  });
}

await thumbnails.addMany(FILES.map((file) => ({ body: { file } })));

// In production, each worker is a process of its own, and calls client.close() on SIGTERM.
const old = await startWorker('old');
await filmBegan.promise;
await startWorker('new');
await old.close();
await allEnded.promise;
