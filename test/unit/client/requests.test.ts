import { getEventListeners } from 'node:events';
import { describe, expect, onTestFinished, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { formatReplyAddress, parseReplyAddress } from '../../../src/client/replies/reply-address.ts';
import { IDLE_MS } from '../../../src/client/replies/reply-inbox.ts';
import { MAX_WAITING_REQUESTS, type RequestOptions, Requests } from '../../../src/client/replies/requests.ts';
import type { Message } from '../../../src/client/types.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { ScriptedGroup, SeededRandom } from '../../tools/support/scripted-broker.ts';

/** The requests of a client whose brokers have the topic t-replies. No consumer replies. */
class Requester extends ScriptedGroup {
  readonly core = openCore(
    { endpoints: this.endpoints, logger: false, io: { clock: this.clock, random: new SeededRandom(), net: this.net } },
    'test',
  );
  readonly waiting = new Requests(this.core);
  readonly messages: Message[] = [];
  onSend: () => Promise<unknown> = () => Promise.resolve();

  constructor() {
    super();
    onTestFinished(() => this.core.close());
  }

  override route(): ReturnType<ScriptedGroup['route']> {
    const route = super.route();
    return { ...route, topics: route.topics.map((each) => ({ ...each, topic: 't-replies' })) };
  }

  /** @returns an object that gets the error when the request rejects */
  ask(options: RequestOptions = {}, fields: object = {}): { error?: unknown } {
    const outcome: { error?: unknown } = {};
    const send = (message: Message): Promise<unknown> => {
      this.messages.push(message);
      return this.onSend();
    };
    this.waiting.request({ topic: 't', body: '', ...fields }, options, send).catch((error: unknown) => {
      outcome.error = error;
    });
    return outcome;
  }

  count(op: number): number {
    return this.requests.filter((request) => request.op === op).length;
  }
}

const timedOut = (text: string) => ({ code: 'DEADLINE_EXCEEDED', detail: expect.stringContaining(text) });

describe('a request without a reply', () => {
  test.each<[string, () => Promise<unknown>]>([
    ['The request was stored', () => Promise.resolve()],
    ['No broker has confirmed the request', () => new Promise(() => {})],
    ['No broker has confirmed the request', () => Promise.reject(new LedgerError('OUTCOME_UNKNOWN'))],
  ])('ends at its timeout, and says: %s', async (text, onSend) => {
    const requester = Object.assign(new Requester(), { onSend });
    const outcome = requester.ask({ timeoutMs: 1_000 });
    await requester.clock.run(990);
    expect(outcome).toEqual({});
    await requester.clock.run(20);
    expect(outcome.error).toMatchObject(timedOut(text));
  });

  test('is not sent before the end of the reply queue is known, nor after its timeout', async () => {
    const requester = new Requester();
    requester.refuseRanges = 'NOT_READY';
    const [early, late] = [requester.ask({ timeoutMs: 1_000 }), requester.ask({ timeoutMs: 60_000 }, { body: 'late' })];
    await requester.clock.run(8_000);
    expect(early.error).toMatchObject(timedOut('The request was not sent'));
    expect(requester.messages).toEqual([]);
    requester.refuseRanges = null;
    await requester.clock.run(2_000);
    expect(requester.messages).toMatchObject([{ body: 'late' }]);
    // It expires with its timeout, which counts from the call.
    expect(requester.messages[0]?.ttlMs).toBeGreaterThanOrEqual(50_000);
    expect(requester.messages[0]?.ttlMs).toBeLessThanOrEqual(52_000);
    expect(late).toEqual({});
  });

  test('fails at once if its send or the reading of replies is refused, and the next one starts anew', async () => {
    const requester = new Requester();
    requester.refusePulls = 'NO_PERMISSION';
    const unread = requester.ask();
    await requester.clock.run(100);
    expect(unread.error).toMatchObject({ code: 'NO_PERMISSION' });
    expect(requester.waiting.size).toBe(0);
    requester.refusePulls = null;
    requester.onSend = () => Promise.reject(new LedgerError('DISK_FULL'));
    const unsent = requester.ask();
    await requester.clock.run(100);
    expect(unsent.error).toMatchObject({ code: 'DISK_FULL' });
  });

  test('ends by abort and by close(), and leaves no listener, no entry and no pull', async () => {
    const requester = new Requester();
    const [aborting, lasting] = [new AbortController(), new AbortController()];
    const { signal } = lasting;
    const outcomes = [
      requester.ask({ signal: aborting.signal }),
      requester.ask({ signal, timeoutMs: 50 }),
      requester.ask({ signal }),
    ];
    await requester.clock.run(100);
    aborting.abort('enough');
    outcomes.push(requester.ask({ signal: aborting.signal }));
    requester.waiting.close();
    outcomes.push(requester.ask());
    await requester.clock.run(3 * IDLE_MS);
    const closed = { code: 'CLOSED' };
    expect(outcomes.map(({ error }) => error)).toMatchObject(['enough', timedOut('50 ms'), closed, 'enough', closed]);
    expect(getEventListeners(signal, 'abort')).toEqual([]);
    expect(requester.waiting.size).toBe(0);
    const pulls = requester.count(Op.pull);
    await requester.clock.run(3 * IDLE_MS);
    expect(requester.count(Op.pull)).toBe(pulls);
  });
});

test('requests that follow each other share one inbox, which does not flood a broker that parks no pulls', async () => {
  const requester = new Requester();
  requester.holdsPulls = false;
  for (let i = 0; i < 5; i++) {
    requester.ask({ timeoutMs: 100 });
    await requester.clock.run(200);
  }
  expect(requester.messages).toHaveLength(5);
  expect(requester.count(Op.queueRange)).toBe(1);
  expect(requester.count(Op.pull)).toBeLessThanOrEqual(11);
});

test('further requests leave a reply queue that no longer exists', async () => {
  const requester = new Requester();
  requester.queues = 1_000;
  requester.ask();
  await requester.clock.run(100);
  requester.queues = 1;
  requester.topicVersion++;
  requester.core.router.merge(requester.route());
  requester.ask();
  await requester.clock.run(100);
  const ranges = requester.requests
    .filter(({ op }) => op === Op.queueRange)
    .map(({ body }) => (body as { queueId: number }).queueId);
  expect(ranges.map((queueId) => queueId === 0)).toEqual([false, true]);
});

test('the number of waiting requests is limited', async () => {
  // Neither time passes nor a route comes. A manual clock would take long to sort this many timers.
  const clock = { monotonicMs: () => 0, setTimer: () => null };
  const router = { findToSend: () => new Promise(() => {}) };
  const requests = new Requests({ io: { clock, random: new SeededRandom() }, router } as never);
  const ask = () => requests.request({ topic: 't', body: '' }, {}, () => Promise.resolve());
  for (let i = 0; i < MAX_WAITING_REQUESTS; i++) void ask();
  await expect(ask()).rejects.toMatchObject({ code: 'BUSY' });
});

test.each([
  [{ delayMs: 5 }, {}, 'a request cannot have delayMs: its sender waits'],
  [{ deliverAt: 5 }, {}, 'a request cannot have deliverAt'],
  [{ delayTimeLevel: 1 }, {}, 'a request cannot have delayTimeLevel'],
  [{ ttlMs: 5 }, {}, 'a request cannot have ttlMs: it expires with the option timeoutMs'],
  [{ expiresAt: new Date(2 ** 41) }, {}, 'a request cannot have expiresAt'],
  [{ topic: 't'.repeat(120) }, {}, 'with requests, at most 119 are allowed'],
  [{ timeoutMs: 5 }, {}, 'timeoutMs: messages have no such field'],
  [{}, { timeout: 5 }, 'use timeoutMs'],
  [{}, { timeoutMs: 0 }, 'timeoutMs must be a whole number of ms from 1'],
  [{}, { signal: new AbortController() }, 'signal must be an AbortSignal'],
])('%j with %j is refused', async (fields, options, text) => {
  const requester = new Requester();
  const outcome = requester.ask(options as RequestOptions, fields);
  await requester.clock.run(1);
  expect(String(outcome.error)).toContain(text);
  expect(requester.waiting.size).toBe(0);
});

test('an address is read as it was written, and other text is no address', () => {
  const address = { tag: 'a1', number: '7', queueId: 3, brokerName: 'broker-a' };
  expect(parseReplyAddress(formatReplyAddress(address))).toEqual(address);
  for (const text of [undefined, '', 'a1 7 3', 'a|b 7 3 a', 'a1 7 -1 a']) expect(parseReplyAddress(text)).toBeNull();
});
