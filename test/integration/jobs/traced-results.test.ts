import { afterAll, expect, test } from 'vitest';
import { RecordedSpans } from '../../tools/support/spans.ts';
import { simulate } from './cluster.ts';

const spans = new RecordedSpans();
afterAll(() => spans.unregister());

test('a traced handler has its result, and a job that waits has one span however often it is looked at', () =>
  simulate(
    1,
    ['a'],
    async ({ client }) => {
      const jobs = client().jobs('T', { keepResult: true });
      const last = await jobs.add('last', { after: [await jobs.add('first', { delayMs: 5_000 })] });
      await jobs.work(async (job) => job.text());
      expect((await jobs.outcome(last)).result).toBe('last');
      expect(spans.named('process T')).toHaveLength(2);
    },
    { autoCreateTopics: true },
  ));
