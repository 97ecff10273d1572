import { expect, test } from 'vitest';
import type { ConsumeFromWhere, LedgerClient, PointInTime } from '../../../src/index.ts';
import { simulate } from '../jobs/cluster.ts';

type Call = (app: LedgerClient, time: PointInTime) => unknown;

const topic = 'mails';
const queue = { topic, brokerName: 'a', queueId: 0 };
const everyMs = 3_600_000;
const handler = (): void => {};
const instantAt = (timeMs: number): Temporal.Instant => Temporal.Instant.fromEpochMilliseconds(timeMs);

/** For these, 0 means from the beginning, or without a delay. */
const STARTS: Record<string, Call> = {
  deliverAt: (app, deliverAt) => app.jobs(topic).add('x', { deliverAt }),
  startAt: (app, startAt) => app.jobs(topic).setSchedule('s', { everyMs, startAt }),
  consumeFromWhere: (app, timeMs) => app.consumer({ group: 'g', topic, handler, consumeFromWhere: { timeMs } }),
  'a reset': (app, timeMs) => app.admin().resetOffsets(topic, topic, { timeMs }),
  'a range': (app, time) => app.pullConsumer().range(queue, time),
  fromTimeMs: (app, fromTimeMs) => app.admin().queryMessages({ topic, key: 'k', fromTimeMs }),
};
const ENDS: Record<string, Call> = {
  expiresAt: (app, expiresAt) => app.jobs(topic).add('x', { expiresAt }),
  endAt: (app, endAt) => app.jobs(topic).setSchedule('s', { everyMs, endAt }),
  toTimeMs: (app, toTimeMs) => app.admin().queryMessages({ topic, key: 'k', toTimeMs }),
};

test.each(Object.entries({ ...STARTS, ...ENDS }))('%s refuses seconds and durations', (name, call) =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.jobs(topic).create();
    const attempt = async (time: PointInTime) => call(app, time);

    const seconds = 1_830_618_878;
    for (const time of [1, everyMs, seconds, new Date(seconds), instantAt(seconds), Date.UTC(1974, 0, 1) - 1])
      await expect(attempt(time)).rejects.toThrow(/is a time in 197[03]: multiply seconds by 1000/);
    await attempt(Date.UTC(1974, 0, 1));

    if (name in STARTS) await attempt(0);
    else await expect(attempt(0)).rejects.toThrow(`for no end, omit ${name}`);
  }),
);

/** `past` lies between the two stored messages, and `future` is an hour later. */
type Use = (app: LedgerClient, times: Record<'past' | 'future', Date | Temporal.Instant>) => Promise<unknown>;

const message = { topic, body: 'x', keys: ['k'] };
const read = async (app: LedgerClient, { msgId }: { msgId: string }) => app.jobs(topic).state({ msgId });
const offsetsFound = async (app: LedgerClient, times: object) =>
  (await app.admin().queryMessages({ topic, key: 'k', ...times })).messages.map(({ offset }) => offset);

async function firstOffset(app: LedgerClient, consumeFromWhere: ConsumeFromWhere): Promise<number | undefined> {
  for await (const { offset } of app.consumer({ group: 'g', topic, consumeFromWhere })) return offset;
  return undefined;
}

/** Each returns something that depends on the time. */
const USES: Record<string, Use> = {
  'deliverAt of send()': async (app, { future }) =>
    read(app, await app.producer().send({ ...message, deliverAt: future })),
  'deliverAt of sendMany()': async (app, { future }) => {
    const sent = await app.producer().sendMany([1, 2].map(() => ({ ...message, deliverAt: future })));
    return Promise.all(sent.map((each) => read(app, each)));
  },
  'deliverAt of a transaction': async (app, { future }) => {
    const producer = app.transactionProducer({ group: 'p', checkLocalTransaction: () => 'commit' });
    const transaction = await producer.begin({ ...message, deliverAt: future });
    await transaction.commit();
    return app.jobs(topic).list({ state: 'delayed' });
  },
  'deliverAt of add()': async (app, { future }) => read(app, await app.jobs(topic).add('x', { deliverAt: future })),
  'deliverAt of addMany()': async (app, { future }) => {
    await app.jobs(topic).addMany([1, 2].map(() => ({ body: 'x', deliverAt: future })));
    return app.jobs(topic).list({ state: 'delayed' });
  },
  'deliverAt of a job with after': async (app, { future }) => {
    const jobs = app.jobs(topic, { keepResult: true });
    return read(app, await jobs.add('x', { after: [await jobs.add('part')], deliverAt: future }));
  },
  expiresAt: async (app, { future }) => {
    await app.jobs(topic).add('x', { expiresAt: future });
    return (await app.pullConsumer().pull(queue, 2)).messages.map(({ expiresAtMs }) => expiresAtMs);
  },
  startAt: (app, { future }) => app.jobs(topic).setSchedule('s', { everyMs, startAt: future }),
  endAt: (app, { future }) => app.admin().setSchedule('s', { everyMs, endAt: future, message }),
  consumeFromWhere: (app, { past }) => firstOffset(app, past),
  'timeMs of consumeFromWhere': (app, { past }) => firstOffset(app, { timeMs: past }),
  'a reset': (app, { past }) => app.admin().resetOffsets(topic, topic, past, { force: true }),
  'timeMs of a reset': (app, { past }) => app.admin().resetOffsets(topic, topic, { timeMs: past }, { force: true }),
  'a range': (app, { past }) => app.pullConsumer().range(queue, past),
  fromTimeMs: (app, { past }) => offsetsFound(app, { fromTimeMs: past }),
  toTimeMs: (app, { past }) => offsetsFound(app, { toTimeMs: past }),
};

/** Runs with the same seed differ only by the times that `use` gets. */
const outcomeOf = (use: Use, timeAt: (timeMs: number) => Date | Temporal.Instant): Promise<unknown> =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.jobs(topic).create({ queues: 1 });
    await app.producer().send(message);
    await cluster.sleep(2_000);
    await app.producer().send(message);

    const pastMs = Math.floor(cluster.options.io.clock.wallMs()) - 1_000;
    return use(app, { past: timeAt(pastMs), future: timeAt(pastMs + everyMs) });
  });

test.each(Object.entries(USES))('%s takes a Temporal.Instant like a Date', async (_, use) => {
  const withDate = await outcomeOf(use, (timeMs) => new Date(timeMs));
  expect(await outcomeOf(use, (timeMs) => instantAt(timeMs).add({ microseconds: 999 }))).toEqual(withDate);
  expect(await outcomeOf(use, (timeMs) => instantAt(timeMs - 60_000))).not.toEqual(withDate);

  const plain = outcomeOf(use, (timeMs) => instantAt(timeMs).toZonedDateTimeISO('UTC').toPlainDateTime() as never);
  await expect(plain).rejects.toThrow(/a Temporal\.Instant,? or ms since 1970/);
});

test('a Temporal.Instant in place of options is refused', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    const time = instantAt(Date.UTC(2030, 0));
    await expect(app.producer().send(message, time)).rejects.toThrow('put deliverAt into each message');
    await expect(app.jobs(topic).add('x', time as never)).rejects.toThrow('not Temporal.Instant 2030-01-01T00:00:00Z');
  }));
