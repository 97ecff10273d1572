import { expect, test } from 'vitest';
import type { LedgerClient } from '../../../src/index.ts';
import { simulate } from '../jobs/cluster.ts';

type Call = (app: LedgerClient, time: number | Date) => unknown;

const topic = 'mails';
const queue = { topic, brokerName: 'a', queueId: 0 };
const everyMs = 3_600_000;
const handler = (): void => {};

/** For these, 0 means from the beginning, or without a delay. */
const STARTS: Record<string, Call> = {
  deliverAt: (app, deliverAt) => app.jobs(topic).add('x', { deliverAt }),
  startAt: (app, startAt) => app.jobs(topic).setSchedule('s', { everyMs, startAt }),
  consumeFromWhere: (app, timeMs) => app.consumer({ group: 'g', topic, handler, consumeFromWhere: { timeMs } }),
  'a reset': (app, time) => app.admin().resetOffsets(topic, topic, { timeMs: Number(time) }),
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
    const attempt = async (time: number | Date) => call(app, time);

    for (const time of [1, everyMs, 1_830_618_878, new Date(1_830_618_878), Date.UTC(1974, 0, 1) - 1])
      await expect(attempt(time)).rejects.toThrow(/is a time in 197[03]: multiply seconds by 1000/);
    await attempt(Date.UTC(1974, 0, 1));

    if (name in STARTS) await attempt(0);
    else await expect(attempt(0)).rejects.toThrow(`for no end, omit ${name}`);
  }),
);
