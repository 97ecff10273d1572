/** A program that calls work() has never heard of pop consumers, so its log and its errors speak of workers. */
import { expect, test } from 'vitest';
import type { WorkOptions } from '../../../src/index.ts';
import { simulate } from './cluster.ts';

test('the log and the errors of work() say "worker"', () =>
  simulate(1, ['a'], async ({ client, warnings }) => {
    const mails = client().jobs('mails');
    await mails.create();
    await mails.add('one');
    await mails.work(() => Promise.reject(new Error('no')), { maxAttempts: 1 });
    await mails.idle();
    expect(warnings).toEqual([expect.stringMatching(/^ledgermq: worker of group mails: attempt 1 at /)]);

    const mistyped = mails.work(() => {}, { concurency: 2 } as WorkOptions);
    await expect(mistyped).rejects.toThrow('concurency: worker options have no such field');

    await client()
      .consumer({ group: 'audit', topic: 'mails', consumeFromWhere: 'first', handler() {} })
      .start();
    const besideStream = client().popConsumer({ group: 'audit', topic: 'mails' }).pop(1, 0);
    await expect(besideStream).rejects.toThrow("Workers and RocketMQ's gRPC clients cannot join them");
  }));
