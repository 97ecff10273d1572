/**
 * A handler's number that is beyond a limit counts as that limit. With the usual delay instead, a job would use up its
 * attempts.
 */
import { expect, test } from 'vitest';
import type { ConsumeContext, PoppedMessage } from '../../../src/index.ts';
import { simulate } from './cluster.ts';

const HOUR_S = 3_600;
const DAY_MS = 24 * HOUR_S * 1_000;
const USUAL_S = 5;
/** Of a longer delay, a test of a stream sees only that it is not over. A job tells when it is due. */
const WATCHED_S = 60;
const NEVER = Number.POSITIVE_INFINITY;

const KINDS = {
  worker: { isWorker: true, options: {} },
  'ordered worker': { isWorker: true, options: { ordered: true } },
  stream: { isWorker: false, options: {} },
  'ordered stream': { isWorker: false, options: { ordered: true } },
  broadcasting: { isWorker: false, options: { messageModel: 'broadcasting' } },
} as const;
type Kind = keyof typeof KINDS;

const ALL = Object.keys(KINDS) as Kind[];
const ORDERED: Kind[] = ['ordered worker', 'ordered stream'];
const WITH_LEVELS: Kind[] = ['worker', 'ordered worker', 'stream'];

const TABLE: [field: string, value: unknown, delayS: number, isReported: boolean, kinds: Kind[]][] = [
  ['retryDelayMs', DAY_MS, 12 * HOUR_S, true, ALL],
  ['retryDelayMs', String(DAY_MS), 12 * HOUR_S, true, ALL],
  ['retryDelayMs', 2 ** 31, 12 * HOUR_S, true, ALL],
  ['retryDelayMs', Number.POSITIVE_INFINITY, 12 * HOUR_S, true, ALL],
  ['retryDelayMs', DAY_MS / 2, 12 * HOUR_S, false, ALL],
  // Retry-After can name a time that has passed.
  ['retryDelayMs', -250, 0, true, ALL],
  ['retryDelayMs', Number.NaN, USUAL_S, true, ALL],
  ['delayLevelWhenNextConsume', 2 ** 31, 2 * HOUR_S, false, WITH_LEVELS],
  ['delayLevelWhenNextConsume', Number.POSITIVE_INFINITY, 2 * HOUR_S, true, WITH_LEVELS],
  ['delayLevelWhenNextConsume', -2, NEVER, false, ALL],
  ['delayLevelWhenNextConsume', Number.NEGATIVE_INFINITY, NEVER, true, ALL],
  ['suspendCurrentQueueTimeMillis', Number.POSITIVE_INFINITY, 30, false, ORDERED],
  ['suspendCurrentQueueTimeMillis', -250, 0, false, ORDERED],
  ['ackIndex', Number.POSITIVE_INFINITY, USUAL_S, false, ALL],
  ['ackIndex', Number.NEGATIVE_INFINITY, USUAL_S, false, ALL],
];

/**
 * Lets the first attempt at one message call `fail`.
 * @returns the time until the second one, and the errors beside the handler's
 */
function retry(kind: Kind, fail: (message: PoppedMessage, context: ConsumeContext) => unknown) {
  return simulate(1, ['a'], async ({ client, sleep, nowMs, options: { io } }) => {
    const app = client();
    await app.admin().createTopic('calls', { queues: 1 });

    const attemptsMs: number[] = [];
    const errors: string[] = [];
    const options = {
      ...KINDS[kind].options,
      maxAttempts: 3,
      retryBackoffBaseMs: USUAL_S * 1_000,
      retryJitter: false,
      onError: (error: unknown) => error === 'status 429' || errors.push(String(error)),
    };
    const handler = (message: unknown, context: ConsumeContext) =>
      attemptsMs.push(nowMs()) > 1 || fail(message as PoppedMessage, context);

    const calls = app.jobs('calls');
    if (KINDS[kind].isWorker) await calls.work(handler, options as object);
    else await app.consumer({ ...options, group: 'callers', topic: 'calls', handler }).start();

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
      errors: isReported ? [expect.stringContaining(`context.${field} must be`)] : [],
    });
  }
});

test.each([
  [DAY_MS, NEVER],
  [-250, 0],
])('backOff(%d) is no error', async (forMs, delayS) => {
  expect(await retry('worker', (job) => job.backOff(forMs))).toEqual({ delayS, errors: [] });
});

test.each(['giveBack', 'changeInvisibleTime'] as const)('%s() refuses more than 12 hours', async (method) => {
  const { errors } = await retry('worker', (job) => job[method](DAY_MS));
  expect(errors).toEqual([expect.stringContaining('invisibleMs can be 43200000 at most')]);
});
