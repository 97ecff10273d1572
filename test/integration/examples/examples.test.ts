import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestCluster } from '../e2e/test-cluster.ts';
import { numbers, runExample } from './run.ts';

const EXAMPLES = join(import.meta.dirname, '../../../examples');
const ORDERS = ['o-1', 'o-2', 'o-3'];

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start();
});
afterAll(() => cluster.stop());

const run = (name: string): Promise<string[]> => runExample(name, cluster.local.endpoints);

// What waits for time to pass runs beside each other; what measures comes alone, below.
describe.concurrent('examples', () => {
  test('decoupling: each service hears of each order, one that came later too', async () => {
    const lines = await run('decoupling');
    const added = lines.indexOf('a new service is added');
    const of = (service: string): string[] => lines.filter((line) => line.startsWith(`${service}: `));
    for (const order of ORDERS) {
      expect(of('order')).toContain(`order: ${order} is to be shipped`);
      expect(of('sms')).toContain(`sms: text sent for ${order}`);
      expect(lines.indexOf(`points: 10 points for ${order}`)).toBeGreaterThan(added);
    }
    expect(lines).toHaveLength(11);
  });

  test('jobs: one is retried, one is given up, and one moves to another worker without a lost attempt', async () => {
    expect((await run('jobs')).toSorted((a, b) => a.localeCompare(b))).toEqual([
      'a.png: done in attempt 1',
      'b.png: done in attempt 1',
      'c.png: done in attempt 1',
      'film.mov: done in attempt 1',
      'flaky.png: done in attempt 2',
      'notes.txt: given up, NonRetryableError: not an image',
    ]);
  });

  test('report: a part goes on after the crash of its worker, and the mail waits for all parts', async () => {
    expect(await run('report')).toEqual([
      'the worker died of SIGKILL after page 2',
      'north: goes on after page 2',
      'mailed north.csv, south.csv, west.csv to ann@example.com',
      'the report is done',
    ]);
  });

  test('login codes: the expired one is skipped', async () => {
    expect(await run('login-codes')).toEqual(['ada: code expired', 'bob: code sent']);
  });

  test('urgent mails: the highest priority goes first', async () => {
    expect(await run('urgent-mails')).toEqual(['password reset, invoice, newsletter, and 99 more']);
  });

  test('webhooks: quiet customers wait neither for a flood nor for a customer that is down', async () => {
    const lines = await run('webhooks');
    expect(numbers(lines, /^20 quiet customers are served after (\d+) of 300 webhooks of the flood$/)[0]).toBeLessThan(
      150,
    );
    expect(lines.slice(1)).toEqual([
      'down: 50 webhooks are kept',
      'busy: 10 webhooks are kept',
      'both are back: down got 50, busy got 10',
    ]);
  });

  test('deduplication: one mail for two notices, one job for five edits', async () => {
    expect(await run('deduplication')).toEqual([
      'notice 1: stored',
      'notice 2: a duplicate',
      '5 edits, 1 job',
      'done: mail',
      'done: index',
    ]);
  });

  test('from BullMQ: priorities, a job id, retries, a rate limit and a cron job work together', async () => {
    const lines = await run('from-bullmq');
    expect(lines.slice(0, -1)).toEqual([
      'payment notice 1: receipt queued',
      'payment notice 2: a duplicate',
      'password-reset: sent in attempt 1',
      'invoice: given up after 3 attempts, Error: the server is down',
      'receipt: sent in attempt 2',
      'newsletter: sent in attempt 1',
      'digest: sent in attempt 1',
      'began in this order: password-reset, invoice, receipt, newsletter',
    ]);
    // At 5 a second, 7 deliveries span 1,200 ms by the brokers' clock. Load only lengthens that.
    const [tookMs] = numbers(lines, /^7 attempts at these took (\d+) ms$/) as [number];
    expect(tookMs).toBeGreaterThan(1_000);
  });

  test('log collection: one way, filtered by tag at the broker', async () => {
    expect(await run('log-collection')).toContain('archived 1000 lines, alarmed for 10');
  });

  test('typed topics: a wrong body is not sent, and another one does not reach the handler', async () => {
    expect(await run('typed-topics')).toEqual([
      'not sent: room and from are wrong',
      'dead letter: {"room":"12"}',
      'room 12 is booked in 2030',
    ]);
  });

  test('request and reply: an answer and an error', async () => {
    expect(await run('request-reply')).toEqual([
      'tea costs 12',
      'a consumer of prices has given the request up: NonRetryableError: we sell no coffee',
    ]);
  });

  test('batch migration: all rows, many in one transaction', async () => {
    const lines = await run('batch-migration');
    expect(lines).toEqual(['5000 rows sent in 10 batches', '5000 rows in the new database, many in one transaction']);
  });

  test('broadcast of a configuration change: every instance hears of it', async () => {
    const lines = await run('configuration-broadcast');
    expect(new Set(lines)).toEqual(
      new Set(['shop-1', 'shop-2', 'shop-3'].map((shop) => `${shop}: free-shipping is now from 50 €`)),
    );
    expect(lines).toHaveLength(3);
  });

  test('recurring work: a schedule stores one message for each run', async () => {
    const lines = await run('recurring');
    expect(lines[0]).toMatch(/^next nightly report: .*T0[34]:00:00.000Z$/);
    expect(lines.slice(1)).toEqual([
      'run 1',
      'run 2, due 1000 ms after the one before',
      'run 3, due 1000 ms after the one before',
    ]);
  });

  test('order lifecycle: in order for each order, past a failure', async () => {
    const lines = await run('order-lifecycle');
    expect(lines.slice(0, 6)).toEqual(
      [1, 2, 3, 4, 5, 6].map((n) => `order ${n}: created → paid → shipped → delivered`),
    );
    expect(lines[6]).toBe('1 step failed and was done again before anything behind it');
  });

  test('order time-out: who has not paid is cancelled, not before the time is over', async () => {
    const lines = await run('order-timeout');
    expect(new Set(lines.slice(0, 3))).toEqual(new Set(['o-1: cancelled', 'o-2: paid', 'o-3: cancelled']));
    expect(lines[3]).toBe('nobody was asked before the time was over');
  });

  test('transfer: the message and the database transaction, both or neither, and booked once', async () => {
    expect(await run('transfer')).toEqual([
      '30: committed',
      '500: CHECK constraint failed: balance >= 0',
      '40: UNIQUE constraint failed: transfers.id',
      '20: committed',
      'bank A has 50, bank B has 50',
    ]);
  });

  test('dead letters: repaired, replayed as the same message, kept as they were', async () => {
    expect(await run('dead-letters')).toEqual([
      'given up after 3 attempts: 2oo, from invoices',
      'booked meanwhile: 100, 300',
      'replayed: 200, as the same message',
      'the dead letter still says 2oo, replayed 1 time',
    ]);
  });

  test('idempotence by unique key: a failed attempt and a second delivery change nothing', async () => {
    const lines = await run('idempotence-unique-key');
    expect(lines).toEqual([
      'ann has 60 points, after 4 attempts at 3 messages',
      'ann has 60 points, after 3 duplicates',
    ]);
  });
});

describe('examples that measure', () => {
  test('answering sooner: 300 ms of work without the queue, less with it', async () => {
    const lines = await run('answering-sooner');
    const [without] = numbers(lines, /^without the queue the customer waits (\d+) ms$/) as [number];
    const [withQueue] = numbers(lines, /^with the queue (\d+) ms$/) as [number];
    // Timers may be a millisecond early.
    expect(without).toBeGreaterThanOrEqual(297);
    expect(withQueue).toBeGreaterThanOrEqual(49);
    // Neither of the 200 ms is waited for.
    expect(withQueue).toBeLessThan(without - 150);
    expect(lines.at(-1)).toBe('and 5 texts and 5 times points were done afterwards');
  });

  test('peak shaving: drained at the stated rate, none lost', async () => {
    const [rate, stored, all] = numbers(
      await run('peak-shaving'),
      /at (\d+) orders\/s, none lost: (\d+) of (\d+)$/,
    ) as [number, number, number];
    expect([stored, all]).toEqual([1_500, 1_500]);
    expect(rate).toBeGreaterThanOrEqual(450);
    expect(rate).toBeLessThanOrEqual(550);
  });

  test('scaling out: four members drain faster than one', async () => {
    const lines = await run('scaling-out');
    const [, times] = numbers(lines, /^4 members, 2 queues each: (\d+)\/s, ([\d.]+) times as many$/) as [
      number,
      number,
    ];
    expect(times).toBeGreaterThan(2);
    expect(lines.at(-1)).toBe('the backlog is gone');
  });
});

describe('the folder', () => {
  test('every example is run by a test and has a row in its README', () => {
    const names = readdirSync(EXAMPLES).filter((name) => name.endsWith('.ts'));
    const tests = ['test/integration/examples/examples.test.ts', 'test/external/stores/examples.test.ts'].map((path) =>
      readFileSync(join(import.meta.dirname, '../../..', path), 'utf8'),
    );
    const readme = readFileSync(join(EXAMPLES, 'README.md'), 'utf8');
    expect(names.filter((name) => !tests.some((text) => text.includes(`'${name.replace('.ts', '')}'`)))).toEqual([]);
    expect(names.filter((name) => !readme.includes(`(${name})`))).toEqual([]);
  });
});
