/** A wait that a handler or an option asks for is rounded up and obeyed, or refused. It is never shortened. */
import { expect, test } from 'vitest';
import { consumerSettings } from '../../../src/client/consuming/consumer-settings.ts';
import type { ConsumeContext, PoppedMessage } from '../../../src/index.ts';
import { testJob } from '../../../src/testing/test-job.ts';
import { simulate } from './cluster.ts';
import { scenario } from './http/scene.ts';

const HOUR_S = 3_600;
const DAY_S = 24 * HOUR_S;
const DAY_MS = DAY_S * 1_000;
const LONGEST_MS = 40 * DAY_MS;
const USUAL_S = 5;
const USUAL = { retryBackoffBaseMs: USUAL_S * 1_000, retryJitter: false };
/** Of a longer delay, a test of a stream sees only that it is not over. A job tells when it is due. */
const WATCHED_S = 60;
const NEVER = Number.POSITIVE_INFINITY;

const KINDS = {
  worker: { isWorker: true, options: {} },
  'ordered worker': { isWorker: true, options: { ordered: true } },
  'worker by key': { isWorker: true, options: { ordered: 'key' } },
  stream: { isWorker: false, options: {} },
  'ordered stream': { isWorker: false, options: { ordered: true } },
  broadcasting: { isWorker: false, options: { messageModel: 'broadcasting' } },
} as const;
type Kind = keyof typeof KINDS;

const ALL = Object.keys(KINDS) as Kind[];
const ORDERED: Kind[] = ['ordered worker', 'worker by key', 'ordered stream'];

const TABLE: [field: string, value: unknown, delayS: number, isReported: boolean, kinds: Kind[]][] = [
  ['retryDelayMs', DAY_MS, DAY_S, false, ALL],
  ['retryDelayMs', String(DAY_MS), DAY_S, false, ALL],
  ['retryDelayMs', LONGEST_MS - 0.5, 40 * DAY_S, false, ALL],
  ['retryDelayMs', LONGEST_MS + 0.5, USUAL_S, true, ALL],
  ['retryDelayMs', Number.POSITIVE_INFINITY, USUAL_S, true, ALL],
  // Retry-After can name a time that has passed.
  ['retryDelayMs', -250, 0, false, ALL],
  ['retryDelayMs', Number.NaN, USUAL_S, true, ALL],
  ['delayLevelWhenNextConsume', 4, 30, false, ALL],
  ['delayLevelWhenNextConsume', 2 ** 31, 2 * HOUR_S, false, ALL],
  ['delayLevelWhenNextConsume', Number.POSITIVE_INFINITY, 2 * HOUR_S, true, ALL],
  ['delayLevelWhenNextConsume', -2, NEVER, false, ALL],
  ['delayLevelWhenNextConsume', Number.NEGATIVE_INFINITY, NEVER, true, ALL],
  ['suspendCurrentQueueTimeMillis', DAY_MS, DAY_S, false, ORDERED],
  ['suspendCurrentQueueTimeMillis', Number.POSITIVE_INFINITY, USUAL_S, true, ORDERED],
  ['suspendCurrentQueueTimeMillis', -250, 0, false, ORDERED],
  ['ackIndex', Number.POSITIVE_INFINITY, USUAL_S, false, ALL],
  ['ackIndex', Number.NEGATIVE_INFINITY, USUAL_S, false, ALL],
];

/**
 * Lets the first attempt at one message call `fail`.
 * @returns the time until the second one, and the errors beside the handler's
 */
function retry(kind: Kind, fail: (message: PoppedMessage, context: ConsumeContext) => unknown, delays: object = USUAL) {
  return simulate(1, ['a'], async ({ client, sleep, nowMs, options: { io } }) => {
    const app = client();
    await app.admin().createTopic('calls', { queues: 1 });

    const attemptsMs: number[] = [];
    const errors: string[] = [];
    const options = {
      ...KINDS[kind].options,
      maxAttempts: 3,
      ...delays,
      onError: (error: unknown) => error === 'status 429' || errors.push(String(error)),
    };
    const handler = (message: unknown, context: ConsumeContext) =>
      attemptsMs.push(nowMs()) > 1 || fail(message as PoppedMessage, context);

    const calls = app.jobs('calls');
    if (KINDS[kind].isWorker) await calls.work(handler, options as object);
    else await app.consumer({ ...(options as object), group: 'callers', topic: 'calls', handler }).start();

    const sentMs = io.clock.wallMs();
    const sent = await app.producer().send({ topic: 'calls', body: 'x' });
    await sleep(WATCHED_S * 1_000);

    const [firstMs = Number.NaN, secondMs = NEVER] = attemptsMs;
    const dueAtMs = KINDS[kind].isWorker ? (await calls.state(sent))?.dueAtMs : undefined;
    return { delayS: Math.round((dueAtMs === undefined ? secondMs - firstMs : dueAtMs - sentMs) / 1_000), errors };
  });
}

test.each(TABLE)('context.%s = %o delays the retry by %d s', async (field, value, delayS, isReported, kinds) => {
  for (const kind of kinds) {
    const seen = await retry(kind, (_, context) => {
      Object.assign(context, { [field]: value });
      throw 'status 429';
    });

    expect(seen, kind).toEqual({
      delayS: KINDS[kind].isWorker || delayS < WATCHED_S ? delayS : NEVER,
      errors: isReported ? [expect.stringMatching(`context.${field} (is ignored: it )?must be`)] : [],
    });
  }
});

const RETURNS: Record<string, (job: PoppedMessage, ms: number) => unknown> = {
  'giveBack()': (job, ms) => job.giveBack(ms),
  'backOff()': (job, ms) => job.backOff(ms),
  'backOff() of a key': (job, ms) => job.backOff(ms, { only: 'key' }),
};

test.each(Object.entries(RETURNS))('%s rounds up, and allows 40 days', async (name, giveBack) => {
  for (const ms of [0.5, DAY_MS + 0.25, LONGEST_MS])
    expect(await testJob((job) => giveBack(job, ms))).toMatchObject({ state: 'postponed', delayMs: Math.ceil(ms) });

  expect(await retry('worker by key', (job) => giveBack(job, -250))).toEqual({ delayS: 0, errors: [] });
  expect(await retry('worker by key', (job) => giveBack(job, LONGEST_MS))).toEqual({
    delayS: name === 'backOff()' ? NEVER : 40 * DAY_S,
    errors: [],
  });
});

test.each(Object.entries(RETURNS))(
  '%s refuses other times, and fails a handler that does not await it',
  async (_, giveBack) => {
    for (const ms of [LONGEST_MS + 1, Number.POSITIVE_INFINITY, Number.NaN]) {
      expect(await retry('worker', (job) => void giveBack(job, ms))).toEqual({
        delayS: USUAL_S,
        errors: [expect.stringContaining('40 days')],
      });
    }
  },
);

test('changeInvisibleTime() refuses a reservation of more than 12 hours', async () => {
  const { errors } = await retry('worker', (job) => job.changeInvisibleTime(DAY_MS));
  expect(errors).toEqual([expect.stringContaining('invisibleMs can be 43200000 at most')]);
});

const fail = (): never => {
  throw 'status 429';
};

test('retryBackoffBaseMs can be 40 days', async () => {
  const delays = { retryBackoffBaseMs: LONGEST_MS, retryJitter: false };
  expect(await retry('worker', fail, delays)).toEqual({ delayS: 40 * DAY_S, errors: [] });
});

test.each(['stream', 'ordered stream', 'broadcasting'] as const)(
  'no default shortens the reconsumeBackoffBaseMs of a %s',
  async (kind) => {
    const delays = { reconsumeBackoff: 'exponential', reconsumeBackoffBaseMs: 50_000 };
    expect(await retry(kind, fail, delays)).toEqual({ delayS: 50, errors: [] });
  },
);

test('the default cap of exponential delays rises with their base', () => {
  const options = { reconsumeBackoff: 'exponential', reconsumeBackoffBaseMs: DAY_MS } as const;
  const { retryBackoff } = consumerSettings({ group: 'callers', topic: 'calls', ...options }, () => {});
  expect(retryBackoff).toMatchObject({ baseMs: DAY_MS, capMs: DAY_MS, jitter: false });
});

scenario('a worker over HTTP can let a job wait for 40 days', async ({ videos, take, report, options: { io } }) => {
  for (const verb of ['return', 'fail']) {
    const added = await videos.add('x');
    const [job] = await take();
    const askedMs = io.clock.wallMs();
    expect(await report(job, `${verb}?delayMs=${LONGEST_MS + 1}`)).toBe(400);
    expect(await report(job, `${verb}?delayMs=40d`)).toBe(204);
    expect(((await videos.state(added))?.dueAtMs ?? 0) - askedMs).toBeCloseTo(LONGEST_MS, -3);
  }
});
