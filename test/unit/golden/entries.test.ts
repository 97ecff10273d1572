import { describe, expect, test } from 'vitest';
import { batchesOf, ResultBatch, resultKey } from '../../../src/broker/jobs/kept-results/result-batch.ts';
import { listHash } from '../../../src/broker/jobs/kept-results/state.ts';
import { hasMoveMark, isMovedJob, markAsMoved } from '../../../src/broker/rescaling/moves/state/moved-batch.ts';
import { scopedKeyHash } from '../../../src/broker/sending/dedup/state/indexed-keys.ts';
import { errorCodeOf } from '../../../src/protocol/errors.ts';
import { LARGE_RESULTS_TOPIC, RESULTS_TOPIC } from '../../../src/protocol/names.ts';
import { Property } from '../../../src/protocol/properties.ts';
import { encodeNoop, keepsOffsets } from '../../../src/replica/noop.ts';
import type { AppliedEntry } from '../../../src/replica/types.ts';
import { makeBatch } from '../../tools/support/fake-broker.ts';
import { golden } from './golden.ts';

const TIME_MS = 1_800_000_000_000;

describe('golden files', () => {
  test('packed results are written and read as ever', () => {
    const results = ['0', 'F'].map((digit, at) => ({
      key: resultKey(7, 'mails', digit.padStart(32, 'A')),
      position: 2 ** 40 + at,
      json: `{"page":${at}}`,
    }));
    const [made] = batchesOf(results, TIME_MS);
    const pinned = golden('packed-results-12', new Map([['bytes', made as Uint8Array]]));

    const read = new ResultBatch(pinned.get('bytes') as Uint8Array);
    expect(results.map(({ key }) => read.newest(key))).toEqual(results);
  });

  test('a job that moves is written and recognised as ever', () => {
    const job = makeBatch({ producerId: 7, sequence: 4 });
    expect(isMovedJob(job)).toBe(false);

    markAsMoved(job, TIME_MS);
    const pinned = golden('moved-job-12', new Map([['bytes', job]]));
    expect(isMovedJob(pinned.get('bytes') as Uint8Array)).toBe(true);
  });

  test('the marks of a job with a delay level are written and recognised as ever', () => {
    const marks = ['level', 'successor'] as const;
    const made = marks.map((mark) => {
      const job = makeBatch({ producerId: 7, sequence: 4 });
      markAsMoved(job, TIME_MS, mark);
      return [mark, job] as const;
    });
    const jobs = [...golden('moved-job-14', new Map(made)).values()];
    expect(jobs.map((job) => marks.filter((mark) => hasMoveMark(job, mark)))).toEqual([['level'], ['successor']]);
  });

  test('the no-op that keeps the offsets is written and read as ever', () => {
    const made = new Map([
      ['plain', encodeNoop(false)],
      ['keepsOffsets', encodeNoop(true)],
    ]);
    const bodies = [...golden('noop-12', made).values()];
    expect(bodies.map((body) => keepsOffsets({ body } as AppliedEntry))).toEqual([false, true]);
  });

  test('the errors and properties of level 12 keep their numbers and names', () => {
    expect([27, 99].map(errorCodeOf)).toEqual(['ROUTE_CHANGED', 'JOB_FAILED']);
    expect([Property.stateOnly, Property.charset]).toEqual(['__RMQ.TRANSIENT.STATE_ONLY', '__RMQ.TRANSIENT.CHARSET']);
  });

  test('the properties of level 14 keep their names', () => {
    expect([Property.ownQueue, Property.dedupJob]).toEqual(['__RMQ.TRANSIENT.OWN_QUEUE', '__RMQ.TRANSIENT.DEDUP_JOB']);
  });

  test('the key index has deduplication keys and lists of results under the same hashes as ever', () => {
    const key = new TextEncoder().encode('order-4711/paid');
    const hashes = {
      window: scopedKeyHash({ key, group: null }),
      untilFinished: scopedKeyHash({ key, group: 'mails' }),
      results: listHash(RESULTS_TOPIC, 2 ** 40),
      largeResults: listHash(LARGE_RESULTS_TOPIC, 2 ** 40),
      refusedResults: listHash('refused', 2 ** 40),
    };
    golden(
      'index-hashes-12',
      new Map(Object.entries(hashes).map(([name, hash]) => [name, new TextEncoder().encode(hash.toString(16))])),
    );
  });
});
