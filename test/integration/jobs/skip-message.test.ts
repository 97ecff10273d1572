/** Skipping one message of a stream, in each state that it can have at its owner. */
import { expect, test } from 'vitest';
import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { planSkip, skipAsPlanned } from '../../../src/client/admin/skip-message.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { groupPage } from '../../../src/dashboard/answers/groups.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { explainedHealth } from '../../../src/dashboard/texts/health-texts.ts';
import type { ConsumeContext, LedgerClient, ReceivedMessage } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { query } from '../../tools/support/dashboard/fake-cluster.ts';
import { type Cluster, simulate } from './cluster.ts';

const QUEUE = { topic: 'orders', brokerName: 'a', queueId: 0 };
const BILLING = { group: 'billing', topic: 'orders', consumeFromWhere: 'first', onError: () => {} } as const;
const FOREVER = new Promise<void>(() => {});

interface Stream extends Cluster {
  readonly app: LedgerClient;
  readonly port: GroupPort;
  skip(offset: number): Promise<void>;
}

function withStream(messages: number, run: (stream: Stream) => Promise<void>): Promise<void> {
  return simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.admin().createTopic('orders', { queues: 1 });
    await app.producer().sendBatch(Array.from({ length: messages }, () => ({ topic: 'orders', body: 'x' })));

    const port = new GroupPort(openCore(cluster.options, 'operator'));
    const skip = async (offset: number): Promise<void> => {
      await skipAsPlanned(port, await planSkip(port, { group: 'billing', ...QUEUE, offset }));
      await cluster.sleep(1_000);
    };
    await run({ ...cluster, app, port, skip });
  });
}

test('a hanging handler loses its slot and its signal, and its late failure causes no retry', () =>
  withStream(3, async ({ app, skip, sleep }) => {
    const got: number[] = [];
    const hang = Promise.withResolvers<void>();
    const signals: AbortSignal[] = [];
    const handler = ({ offset }: ReceivedMessage, { signal }: ConsumeContext): Promise<void> | undefined => {
      got.push(offset);
      signals.push(signal);
      return offset === 0 ? hang.promise : undefined;
    };
    await app.consumer({ ...BILLING, concurrency: 1, handler }).start();
    await sleep(1_000);

    await skip(0);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false, false]);
    hang.reject(new Error('late'));
    await sleep(60_000);
    expect(got).toEqual([0, 1, 2]);
  }));

test('the late failure of a loop causes no retry', () =>
  withStream(3, async ({ app, skip, sleep }) => {
    const got: number[] = [];
    const hang = Promise.withResolvers<void>();
    void (async () => {
      for await (const message of app.consumer(BILLING)) {
        got.push(message.offset);
        await (got.length === 1 ? hang.promise : message.ack()).catch(message.fail);
      }
    })();
    await sleep(1_000);

    await skip(0);
    hang.reject(new Error('late'));
    await sleep(60_000);
    expect(got).toEqual([0, 1, 2]);
  }));

test.each(['hangs', 'fails'])('in order, the messages behind one that %s get a higher fencing token', (how) =>
  withStream(3, async ({ app, skip, sleep }) => {
    const tokens = new Map<number, number>();
    const handler = async ({ offset }: ReceivedMessage, { fencingToken }: ConsumeContext): Promise<void> => {
      tokens.set(offset, fencingToken);
      if (offset === 0) await (how === 'hangs' ? FOREVER : Promise.reject(new Error('no')));
    };
    await app.consumer({ ...BILLING, ordered: true, handler }).start();
    await sleep(1_000);

    await skip(0);
    expect([...tokens.keys()]).toEqual([0, 1, 2]);
    expect(tokens.get(1)).toBeGreaterThan(tokens.get(0) as number);
  }),
);

test('the rest of a batch comes again without a lost attempt, unless it is acknowledged', () =>
  withStream(4, async ({ app, skip, sleep }) => {
    const calls: string[] = [];
    const batchHandler = async (messages: readonly ReceivedMessage[]): Promise<void> => {
      calls.push(messages.map(({ offset, reconsumeTimes }) => `${offset}:${reconsumeTimes}`).join(' '));
      if (calls.length === 1) await Promise.all([messages[2]?.ack(), FOREVER]);
    };
    await app.consumer({ ...BILLING, batchSize: 4, batchHandler }).start();
    await sleep(2_000);

    await skip(0);
    expect(calls).toEqual(['0:0 1:0 2:0 3:0', '1:0 3:0']);
  }));

test('a paused consumer skips a message that it has not begun', () =>
  withStream(3, async ({ app, skip, sleep }) => {
    const got: number[] = [];
    const consumer = app.consumer({ ...BILLING, handler: ({ offset }) => void got.push(offset) });
    consumer.pause();
    await consumer.start();

    await skip(0);
    consumer.resume();
    await sleep(5_000);
    expect(got).toEqual([1, 2]);
  }));

test.each(['an idle owner', 'no owner'])('a skip that a reset has overtaken passes no message, with %s', (owner) =>
  withStream(5, async ({ app, port, sleep }) => {
    const got: number[] = [];
    const consumer = app.consumer({ ...BILLING, handler: ({ offset }) => void got.push(offset) });
    const moveTo = (offset: number) =>
      port.ask('a', Op.groupResetOffset, { group: 'billing', topic: 'orders', queueId: 0, offset });
    consumer.pause();
    await moveTo(3);
    if (owner === 'an idle owner') await consumer.start();

    const plan = await planSkip(port, { group: 'billing', ...QUEUE, offset: 3 });
    await moveTo(0);
    await sleep(1_000);
    const outcome = await skipAsPlanned(port, plan).catch((error: unknown) => error);

    consumer.resume();
    await consumer.start();
    await sleep(5_000);
    expect(got).toEqual([0, 1, 2, 3, 4]);
    expect(outcome).toMatchObject({ code: 'FENCED' });
  }),
);

test('the owner is not asked to skip a message that is not stored yet', () =>
  withStream(2, async ({ app, port, sleep }) => {
    await app.consumer({ ...BILLING, handler: () => {} }).start();
    await sleep(10_000);

    const request = { group: 'billing', topic: 'orders', queueId: 0, offset: 2 };
    expect(await port.ask('a', Op.groupSkip, request)).toEqual({ state: 'notNext' });
  }));

test('a broadcasting group is refused, because its members ignore the offsets that it once committed', () =>
  withStream(3, async ({ app, port, skip }) => {
    await port.ask('a', Op.groupResetOffset, { group: 'billing', topic: 'orders', queueId: 0, offset: 0 });
    await app.consumer({ ...BILLING, messageModel: 'broadcasting', handler: () => FOREVER }).start();

    await expect(skip(0)).rejects.toThrow('billing broadcasts');
  }));

test('a group of workers is refused, because its finished jobs would run again', () =>
  withStream(3, async ({ app, skip, sleep }) => {
    await app.popConsumer({ ...BILLING, handler: ({ offset }) => (offset === 0 ? FOREVER : undefined) }).start();
    await sleep(1_000);

    await expect(skip(0)).rejects.toThrow('billing has workers, so remove the job instead');
  }));

test('a stream with a blocked queue is not called healthy before the leader reports a trouble', () =>
  withStream(3, async ({ app, sleep, options }) => {
    await app.consumer({ ...BILLING, handler: () => FOREVER }).start();
    const sources = sourcesOf(clusterOf(openCore(options, 'dashboard'), []));
    const texts = new Set<string | undefined>();
    for (let second = 0; second < 120; second += 5) {
      await sleep(5_000);
      const page = await groupPage(sources, query({ group: 'billing' }));
      if (page.blockedAt !== null) texts.add(page.stream && explainedHealth(page.stream, page));
    }

    expect([...texts]).toEqual([expect.stringMatching(/^A queue is blocked\..* 5 min$/), 'Stalled']);
  }));

test('after the first of two bad messages, the page of a stalled group offers the second', () =>
  withStream(200, async ({ app, skip, sleep, options }) => {
    const handler = ({ offset }: ReceivedMessage) => (offset === 0 || offset === 100 ? FOREVER : undefined);
    await app.consumer({ ...BILLING, handler }).start();
    const sources = sourcesOf(clusterOf(openCore(options, 'dashboard'), []));
    const look = () => groupPage(sources, query({ group: 'billing' }));
    for (let second = 0; second < 120; second += 5) await sleep(5_000).then(look);
    expect(await look()).toMatchObject({ blockedAt: { offset: 0 }, stream: { trouble: { kind: 'stalled' } } });

    await skip(0);
    const pages = [];
    for (let second = 0; second < 90; second += 2) pages.push(await look().finally(() => sleep(2_000)));

    const stalled = pages.filter(({ stream }) => stream?.trouble?.kind === 'stalled');
    expect(stalled[0], 'the leader has not noticed the skip yet').toBe(pages[0]);
    for (const { cause, blockedAt } of stalled) {
      expect(cause).not.toContain('catching up');
      expect(blockedAt).toEqual({ ...QUEUE, offset: 100 });
    }
  }));
