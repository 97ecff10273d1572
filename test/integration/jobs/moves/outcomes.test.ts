import { describe, expect, test } from 'vitest';
import { NonRetryableError } from '../../../../src/client/attempts/non-retryable-error.ts';
import type { JobHandler } from '../../../../src/index.ts';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { GROUPS, inLab, range, unique } from './lab.ts';

/** How often the handler must run for each kind of job. */
const RUNS = { delayed: 1, failing: 2, postponed: 2, dead: 1, revived: 2 } as const;
type Kind = keyof typeof RUNS;
const KINDS = Object.keys(RUNS) as Kind[];

describe.each([
  { isOrdered: false, hasKeys: false, losesAnswers: true },
  { isOrdered: false, hasKeys: true, losesAnswers: false },
  { isOrdered: true, hasKeys: false, losesAnswers: false },
  { isOrdered: true, hasKeys: true, losesAnswers: true },
])(
  'ordered: $isOrdered, deduplicated: $hasKeys, lost answers: $losesAnswers',
  ({ isOrdered, hasKeys, losesAnswers }) => {
    test.each(seedsOr([1]))(
      'no job runs once more if its queue moves as it is retried, delayed or given up: seed %i',
      (seed) =>
        inLab(async ({ queue, move, sleep, setRoundTrip, links }) => {
          const runs = new Map<string, number>();
          const expected = new Map<string, number>();
          const calls: Promise<unknown>[] = [];
          /** The kinds of jobs whose first attempt has ended during a move. */
          const met = new Set<Kind>();
          let isMoving = false;

          /** A second add with the job's key. The job does not end before it is answered, so it is a duplicate. */
          const twins = new Map<string, Promise<unknown>>();
          const addTwin = (body: string): Promise<unknown> =>
            hasKeys ? queue.add(body, { ...unique(body), ...keyOf(body) }) : Promise.resolve();
          // A dead letter with an ordering key cannot be retried in another broker group.
          const keyOf = (body: string) => isOrdered && !body.startsWith('revived') && { orderingKey: body };
          const revive = async (msgId: string): Promise<void> => {
            while ((await queue.state(msgId))?.state !== 'deadLetter') await sleep(20);
            await queue.retry(msgId);
          };
          const handler: JobHandler = async (job) => {
            const count = (runs.get(job.text()) ?? 0) + 1;
            runs.set(job.text(), count);
            await sleep(15);
            if (!twins.has(job.text())) twins.set(job.text(), addTwin(job.text()));
            const endsNow = count > 1 || (job.tag !== 'failing' && job.tag !== 'postponed');
            if (endsNow) await twins.get(job.text());
            if (count > 1) return;

            if (isMoving) met.add(job.tag as Kind);
            if (job.tag === 'failing') throw new Error('declined');
            if (job.tag === 'postponed') return job.giveBack(50);
            if (job.tag === 'revived') calls.push(revive(job.msgId));
            if (job.tag !== 'delayed') throw new NonRetryableError('declined');
          };
          const options = { concurrency: 64, retryBackoffBaseMs: 50, onError() {} };
          await queue.work(handler, { ...options, ...(isOrdered && { ordered: 'key' }) });
          for (const brokerName of GROUPS) setRoundTrip(brokerName, 20);

          const add = (tag: Kind, round: number): void => {
            const body = `${tag} ${round}`;
            const delay = tag === 'delayed' && { delayMs: 50 + 100 * (round % 8) };
            expected.set(body, RUNS[tag]);
            const added = queue.add(body, { tag, ...delay, ...keyOf(body), ...(hasKeys && unique(body)) });
            calls.push(added);
            if (tag === 'delayed')
              twins.set(
                body,
                added.then(() => addTwin(body)),
              );
          };
          const moveAway = async (): Promise<void> => {
            await sleep(300);
            isMoving = true;
            await move('b');
            isMoving = false;
          };
          const moved = moveAway();
          for (const round of range(100)) {
            for (const kind of KINDS) add(kind, round);
            if (losesAnswers) links.set('a', 'application', { cut: round % 10 >= 7 });
            await sleep(20);
          }
          links.heal();
          await moved;
          await sleep(60_000);
          await Promise.all(calls);

          expect(met).toEqual(new Set(KINDS));
          expect(runs).toEqual(expected);
        }, seed),
    );
  },
);
