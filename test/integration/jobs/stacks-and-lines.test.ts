import { describe, expect, test } from 'vitest';
import { type JobEvent, type JobQueue, NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from './cluster.ts';

const LATE = { retryBackoffBaseMs: 3_600_000, retryBackoffCapMs: 3_600_000, retryJitter: false };
const QUIET = { ...LATE, onError: (): void => undefined };
const LEVEL_14 = { featureLevelAutoRaise: 'off' };

function sendMail(): never {
  throw new Error('status 503');
}
function countRows(): never {
  throw new TypeError('no length');
}
function countWords(): never {
  throw new TypeError('no length');
}
function errorOf(work: () => never): unknown {
  try {
    work();
  } catch (error) {
    return error;
  }
}

interface Scene extends Cluster {
  readonly mails: JobQueue;
  eventsOf(job: { readonly msgId: string }, type: JobEvent['type']): Promise<JobEvent[]>;
  linesOf(job: { readonly msgId: string }): Promise<unknown[]>;
}

function scenario(title: string, run: (scene: Scene) => Promise<void>, settings: object = {}): void {
  const application = async (cluster: Cluster): Promise<void> => {
    const mails: JobQueue = cluster.client().jobs('mails');
    await mails.create();

    const eventsOf: Scene['eventsOf'] = async ({ msgId }, type) =>
      (await mails.history(msgId))?.events.filter((event) => event.type === type) ?? [];
    const linesOf: Scene['linesOf'] = async (job) => (await eventsOf(job, 'log')).map(({ text }) => text);
    await run({ ...cluster, mails, eventsOf, linesOf });
  };
  test(title, () => simulate(1, ['a'], application, settings));
}

describe('a stack', () => {
  const ways = {
    'a throw': ['failed', { handler: sendMail }],
    'fail()': ['failed', { handler: (job: PoppedMessage) => job.fail(errorOf(sendMail)) }],
    'a batch that throws': ['failed', { batchHandler: sendMail }],
    'fail() in a batch': ['failed', { batchHandler: ([job]: PoppedMessage[]) => job?.fail(errorOf(sendMail)) }],
    'the last attempt': ['deadLetter', { handler: sendMail, maxAttempts: 1 }],
    'deadLetter()': ['deadLetter', { handler: (job: PoppedMessage) => job.deadLetter(errorOf(sendMail)) }],
    'a timeout': ['failed', { handler: () => new Promise(() => undefined), consumeTimeoutMs: 500 }],
    'a cause': [
      'deadLetter',
      { handler: () => Promise.reject(new NonRetryableError('no', { cause: errorOf(sendMail) })) },
    ],
  } as const;

  for (const [way, [type, options]] of Object.entries(ways))
    scenario(`is stored for ${way}`, async ({ client, mails, sleep, eventsOf }) => {
      const job = await mails.add('ann');
      await client()
        .popConsumer({ group: 'mails', topic: 'mails', ...QUIET, ...(options as object) })
        .start();
      await sleep(2_000);
      const frame = way === 'a timeout' ? 'at timedOut' : 'at sendMail';
      expect(await eventsOf(job, type)).toMatchObject([{ stack: expect.stringContaining(frame) }]);
    });

  scenario('is stored for fail() after pop()', async ({ client, mails, sleep, eventsOf }) => {
    const job = await mails.add('ann');
    const [popped] = await client()
      .popConsumer({ group: 'mails', topic: 'mails', ...QUIET })
      .pop();
    popped?.fail(errorOf(sendMail));
    await sleep(1_000);
    expect(await eventsOf(job, 'failed')).toMatchObject([{ stack: expect.stringContaining('at sendMail') }]);
  });

  scenario('of a rare error or a dead letter is stored amid a flood of others', async ({ mails, sleep, eventsOf }) => {
    const flood = await mails.addMany(Array.from({ length: 300 }, (_, n) => ({ body: `order-${n}` })));
    const handler = (job: PoppedMessage): never => {
      if (job.text() === 'rare') countRows();
      throw job.text() === 'dead' ? new NonRetryableError('no order-0') : new Error(`no ${job.text()}`);
    };
    await mails.work(handler, { ...QUIET, concurrency: 400 });
    await sleep(300);
    const rare = await mails.add('rare');
    const dead = await mails.add('dead');
    await sleep(1_000);

    const failures = (await Promise.all(flood.map((job) => eventsOf(job, 'failed')))).flat();
    expect([failures.length, failures.filter(({ stack }) => stack !== undefined).length]).toEqual([300, 181]);
    const [ofRare] = await eventsOf(rare, 'failed');
    expect(ofRare?.stack).toContain('countRows');
    expect((ofRare?.timeMs as number) - (failures[0]?.timeMs as number)).toBeLessThan(1_000);
    expect(await eventsOf(dead, 'deadLetter')).toMatchObject([{ stack: expect.stringContaining('at handler') }]);
  });
});

describe('job.log()', () => {
  scenario('keeps the last line of each of many quick jobs', async ({ mails, sleep, linesOf, setRoundTrip }) => {
    setRoundTrip('a', 40);
    const jobs = await mails.addMany(
      Array.from({ length: 100 }, (_, n) => ({ body: `${n}`, keepResult: n % 5 === 0 })),
    );
    const handler = async (job: PoppedMessage): Promise<void> => {
      const n = Number(job.text());
      await sleep(n);
      if (n % 7 === 0) void job.changeInvisibleTime(600_000);
      job.log('job %d', n);
      if (n % 3 === 0) sendMail();
    };
    await mails.work(handler, { ...QUIET, concurrency: 100 });
    await sleep(3_000);
    expect(await Promise.all(jobs.map(linesOf))).toEqual(jobs.map((_, n) => [`job ${n}`]));
  });

  scenario('costs the acknowledgement no round trip', async ({ mails, sleep, nowMs, setRoundTrip }) => {
    setRoundTrip('a', 400);
    await mails.add('ann');
    let ackMs = 0;
    await mails.work(async (job) => {
      const startMs = nowMs();
      job.log('sent');
      await job.ack();
      ackMs = nowMs() - startMs;
    });
    await sleep(5_000);
    expect(ackMs).toBeGreaterThan(399);
    expect(ackMs).toBeLessThan(600);
  });

  scenario('never throws, and drops lines after the end', async ({ client, mails, sleep, linesOf, warnings }) => {
    const job = await mails.add('ann');
    const worker = client();
    let late: PoppedMessage['log'] = sendMail;
    await worker.jobs('mails').work(({ log }) => {
      late = log;
      log('%s', { toString: sendMail });
      log(`${'x'.repeat(1_999)}😀`);
    });
    await mails.idle();

    late('after the end');
    await worker.close();
    late('after close()');
    await sleep(1_000);
    expect(await linesOf(job)).toEqual([expect.stringContaining('has thrown'), `${'x'.repeat(1_999)}\uFFFD`]);
    expect([(await mails.state(job))?.state, warnings]).toEqual(['finished', []]);
  });

  scenario('stores a line that begins with a byte order mark', async ({ mails, linesOf, warnings }) => {
    const job = await mails.add('ann');
    await mails.work(({ log }) => log('\uFEFFname,address'));
    await mails.idle();
    expect([await linesOf(job), warnings]).toEqual([['name,address'], []]);
  });

  scenario('drops the oldest of too many lines, and counts them', async ({ mails, linesOf }) => {
    const job = await mails.add('ann');
    await mails.work(({ log }) => {
      for (let n = 0; n < 5_000; n++) log('line', n);
    });
    await mails.idle();

    const [note, ...kept] = await linesOf(job);
    expect([note, kept.at(-1)]).toEqual([`(lines dropped here: ${5_000 - kept.length})`, 'line 4999']);
  });
});

scenario(
  'below feature level 15, a job lacks only its stack and lines, and the worker warns once',
  async ({ mails, sleep, eventsOf, linesOf, warnings }) => {
    const handler = ({ log }: PoppedMessage): void => {
      log('mailing');
      sendMail();
    };
    await mails.work(handler, QUIET);
    const early = await mails.add('ann');
    await sleep(60_000);
    await mails.add('bob');
    await sleep(60_000);

    const [failed] = await eventsOf(early, 'failed');
    expect([failed?.reason, failed?.stack, await linesOf(early)]).toEqual(['Error: status 503', undefined, []]);
    expect(warnings).toEqual([expect.stringMatching(/job\.log\(\) in mails are dropped.*feature level 15/)]);

    await mails.core.askLeader('a', Op.featureLevelRaise, { level: 15 });
    const later = await mails.add('eve');
    await sleep(1_000);
    expect(await linesOf(later)).toEqual(['mailing']);
  },
  LEVEL_14,
);

for (const [type, options] of [
  ['failed', { consumeTimeoutMs: 500 }],
  ['deadLetter', { consumeTimeoutMs: 500, maxAttempts: 1 }],
] as const)
  scenario(
    `below feature level 15, a timeout is stored as ${type} without its stack`,
    async ({ mails, sleep, eventsOf }) => {
      const job = await mails.add('ann');
      await mails.work(() => new Promise(() => undefined), { ...QUIET, ...options });
      await sleep(2_000);

      const [event] = await eventsOf(job, type);
      expect([event?.reason, event?.stack]).toEqual([expect.stringContaining('consumeTimeoutMs'), undefined]);
    },
    LEVEL_14,
  );

describe("a worker's log", () => {
  scenario('names each dead letter, with the place of its error', async ({ mails, warnings }) => {
    await mails.work((job) => (job.text() === 'rows' ? countRows() : countWords()), { maxAttempts: 1 });
    const jobs = await mails.addMany(['rows', 'rows', 'words'].map((body) => ({ body })));
    await mails.idle();

    const places = jobs.map(({ msgId }) => warnings.find((line) => line.includes(msgId))?.match(/count\w+/)?.[0]);
    expect(places).toEqual(['countRows', 'countRows', 'countWords']);
  });

  scenario('has one line for each kind of error', async ({ mails, sleep, warnings }) => {
    const bodies = ['rows', 'words', 'status 404 for a1', 'status 404 for b2', 'status 503 for c3'];
    await mails.addMany(Array.from({ length: 100 }, (_, n) => ({ body: bodies[n % bodies.length] as string })));
    await mails.work((job) => {
      if (job.text() === 'rows') countRows();
      if (job.text() === 'words') countWords();
      throw new Error(job.text());
    }, LATE);
    await sleep(2_000);

    const kinds = warnings.map((line) => /count\w+|status \d+/.exec(line)?.[0]);
    expect(kinds.sort()).toEqual(['countRows', 'countWords', 'status 404', 'status 503']);
  });
});
