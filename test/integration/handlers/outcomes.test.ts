/** The methods of a message, and what a consumer says about a handler that does not use them. */
import { describe, expect, test } from 'vitest';
import { LedgerClient, NonRetryableError, type ReceivedMessage } from '../../../src/index.ts';
import { type Cluster, simulate } from '../jobs/cluster.ts';
import { type Call, KINDS, type Kind } from './kinds.ts';

const WITH_HANDLERS = KINDS.filter(({ traits }) => !traits.includes('loop') && !traits.includes('http'));
const WITH_BATCHES = KINDS.filter(({ traits }) => traits.includes('batch'));

interface Run {
  readonly errors: string[];
  readonly warnings: string[];
}

/** Gives the handler so many messages, each with one attempt. */
const run = (kind: Kind, count: number, callOf: (cluster: Cluster) => Call): Promise<Run> =>
  simulate(1, ['a'], async (cluster) => {
    const seen: Run = { errors: [], warnings: [] };
    const client = new LedgerClient({ ...cluster.options, logger: { warn: (text) => seen.warnings.push(text) } });
    await client.admin().createTopic(kind.name, { queues: 1 });
    await client.producer().sendBatch(Array.from({ length: count }, () => ({ topic: kind.name, body: 'x' })));

    const onError = (error: unknown) => seen.errors.push(String(error));
    await kind.start(client, kind.name, callOf(cluster), { maxAttempts: 1, onError });
    await cluster.sleep(30_000);
    return seen;
  });

describe.each(WITH_HANDLERS)('$name', (kind) => {
  test('fail() throws once the call has finished the message', async () => {
    const handled: ReceivedMessage[] = [];
    await run(kind, 1, () => (messages) => void handled.push(...messages));

    const cause = new Error('too late');
    const refusal = expect.objectContaining({ code: 'BAD_REQUEST', message: expect.stringMatching(/finished/), cause });
    expect(() => handled[0]?.fail(cause)).toThrow(refusal);
  });

  test('fail() throws after ack()', async () => {
    const { errors } = await run(kind, 1, () => async ([message]) => {
      await message?.ack();
      message?.fail(new Error('too late'));
    });
    expect(errors).toEqual([expect.stringMatching(/fail\(\) of message \w+ is refused: it is finished/)]);
  });

  test('a late fail() of a message that has failed does nothing', async () => {
    const handled: ReceivedMessage[] = [];
    const { errors } = await run(kind, 1, () => (messages) => handled.push(...messages) && Promise.reject('first'));
    handled[0]?.fail('second');
    expect(errors).toEqual(['first']);
  });

  test.each<[string, Call, string]>([
    ['a rejection in a list', () => Promise.allSettled([Promise.reject(new Error('busy'))]), '(Error: busy)'],
    ['a low ackIndex', (_, context) => void Object.assign(context, { ackIndex: -1 }), 'ackIndex is -1'],
  ])('the error for %s names fail()', async (_, call, cause) => {
    const { errors } = await run(kind, 1, () => call);
    expect(errors).toEqual([expect.stringContaining('message.fail(error)')]);
    expect(errors[0]).toContain(cause);
  });
});

describe.each(WITH_BATCHES)('$name', (kind) => {
  test('warns once of Promise.allSettled(), also without a failure, and not through onError', async () => {
    // The calls outlast the time in which the log leaves out repetitions.
    const seen = await run(kind, 20, ({ sleep }) => {
      let calls = 0;
      return (messages) => Promise.allSettled(messages.map(() => sleep(calls++ === 0 ? 1 : 11_000)));
    });
    expect(seen).toEqual({ errors: [], warnings: [expect.stringContaining('.catch(job.fail)')] });
  });

  test('does not warn of Promise.all()', async () => {
    const seen = await run(kind, 20, () => (messages) => Promise.all(messages.map(async () => 'stored')));
    expect(seen).toEqual({ errors: [], warnings: [] });
  });
});

test('after pop(), fail() ends the attempt at once', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const jobs = app.jobs('T');
    await jobs.create({ queues: 1 });
    const added = await jobs.addMany([{ body: 'busy' }, { body: 'bad' }]);
    const consumer = app.popConsumer({
      group: 'T',
      topic: 'T',
      retryBackoffBaseMs: 5_000,
      retryJitter: false,
      onError() {},
    });

    const [busy, bad] = await consumer.pop();
    busy?.fail(new Error('busy'));
    bad?.fail(new NonRetryableError('bad'));
    await sleep(1_000);

    expect(await Promise.all(added.map(({ msgId }) => jobs.state(msgId as string)))).toMatchObject([
      { state: 'retrying', reason: 'Error: busy' },
      { state: 'deadLetter', reason: 'NonRetryableError: bad' },
    ]);
    expect((await consumer.pop(1, 10_000)).map(({ attempts }) => attempts)).toEqual([1]);
  }));

test('a message that was only read has no outcome', () =>
  simulate(1, ['a'], async ({ client }) => {
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    await app.producer().send({ topic: 'T', body: 'x' });
    const { messages } = await app.pullConsumer().pull({ topic: 'T', brokerName: 'a', queueId: 0 }, 0);

    expect(() => messages[0]?.fail(new Error('no'))).toThrow('only a message that a handler');
    await expect(messages[0]?.ack()).rejects.toThrow('only a message that a handler');
  }));

test.each([function* () {}, async function* () {}])('a generator is refused as any handler: %s', (generator) =>
  simulate(1, ['a'], async ({ client }) => {
    const app = client();
    const common = { group: 'g', topic: 'T' };
    const starts = [
      () => app.consumer({ ...common, handler: generator }),
      () => app.consumer({ ...common, batchHandler: generator }),
      () => app.popConsumer({ ...common, handler: generator }),
      () => app.jobs('T').work(generator),
      () => app.jobs('T').work({ batchHandler: generator }),
      () => app.jobs('T').work({ mail: generator }),
      () => app.jobs('T').work({ mail: { handler: generator } }),
    ];
    for (const start of starts) await expect(async () => start()).rejects.toThrow('is a generator');
  }),
);
