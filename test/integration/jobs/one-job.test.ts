import { expect, test } from 'vitest';
import { type LedgerError, NonRetryableError } from '../../../src/index.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';
import { simulate } from './cluster.ts';

const PLACE = { group: 'g', topic: 'T' };
const UNIQUE = { topic: 'T', body: 'x', dedupUntilFinishedBy: 'g', dedupWindowMs: 3_600_000 };

test.each(seedsOr([1, 2]))(
  'two broker groups and a restart: a key has one job at a time, which either succeeds or is removed (seed %i)',
  (seed) =>
    simulate(seed, ['a', 'b'], async ({ client, sleep, kill, start }) => {
      const app = client();
      const [admin, producer] = [app.admin(), app.producer()];
      const [succeeded, removed] = [new Set<string>(), new Set<string>()];
      const stored: string[] = [];
      let attempts = 0;
      await admin.createTopic('T', { queues: 2 });
      const handler = async ({ msgId }: { msgId: string }): Promise<void> => {
        await sleep(5);
        if (attempts++ % 3 === 0) throw new Error('again');
        succeeded.add(msgId);
      };
      await client()
        .popConsumer({ ...PLACE, handler, retryBackoffBaseMs: 30, invisibleMs: 10_000, onError: () => {} })
        .start();
      const unlessRunning = (error: LedgerError): Promise<never> | false =>
        error.code !== 'JOB_RUNNING' && Promise.reject(error);
      const use = async (dedupKey: string): Promise<void> => {
        let last: string | null = null;
        for (let round = 0; round < 30; round++) {
          const { msgId, duplicate } = await producer.send({
            ...UNIQUE,
            dedupKey,
            ...(round % 2 === 0 && { delayMs: 1 + round }),
          });
          if (!duplicate) {
            expect(last === null || succeeded.has(last) || removed.has(last)).toBe(true);
            last = msgId;
            stored.push(msgId);
          }
          if (round % 5 === 4 && (await admin.removeJob('g', 'T', { dedupKey }).catch(unlessRunning)))
            removed.add(last as string);
          await sleep(round % 7);
        }
      };
      const restart = sleep(200)
        .then(() => kill('b'))
        .then(() => sleep(100))
        .then(() => start('b'));
      await Promise.all([...[...'klmnop'].map(use), restart]);
      await sleep(15_000);
      expect([...succeeded, ...removed].sort((a, b) => a.localeCompare(b))).toEqual(
        stored.sort((a, b) => a.localeCompare(b)),
      );
      expect(Math.min(succeeded.size, removed.size)).toBeGreaterThan(6);
      for (const msgId of succeeded)
        expect(await admin.jobState('g', 'T', msgId)).toEqual({ group: 'g', state: 'finished' });
    }),
);

test('removed jobs, and replays for another group, use up no rate', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const admin = app.admin();
    const ran: unknown[] = [];
    await admin.createTopic('T', { queues: 1 });
    await admin.limitGroup('g', 'T', { messages: 1, perMs: 60_000 });
    const failing = {
      group: 'other',
      topic: 'T',
      handler: () => Promise.reject(new NonRetryableError('no')),
      onError: () => {},
    };
    await app.popConsumer(failing).start();
    for (const { msgId } of await app.producer().sendBatch(Array(3).fill({ topic: 'T', body: 'x' })))
      await admin.removeJob('g', 'T', msgId);
    await sleep(1_000);
    expect(await admin.deadLetters('other').replayAll({ ownGroupOnly: true })).toBe(3);
    await app.producer().send({ topic: 'T', body: 'x', tag: 'wanted' });
    await app
      .popConsumer({ ...PLACE, handler: ({ tag }) => void ran.push(tag), onExpired: () => void ran.push('expired') })
      .start();
    await sleep(2_000);
    expect(ran).toEqual(['wanted']);
  }));
