import { PopQueue } from '../../../src/broker/jobs/pop/state/pop-queue.ts';
import { JobKeys } from '../../../src/broker/sending/dedup/state/job-keys.ts';
import { Retries } from '../../../src/broker/streams/retries/state/retries.ts';
import { RetryGuard } from '../../../src/broker/streams/retries/state/retry-guard.ts';
import { RetryDrop } from '../../../src/protocol/letter-retry.ts';
import type { AppliedEntry } from '../../../src/replica/types.ts';
import { type Canary, patch } from './canary.ts';

export const JOB_KEY_CANARIES: readonly Canary[] = [
  {
    name: 'a job loses its key while it waits for a retry',
    breaks: 'no two jobs of a key are unfinished at the same time',
    caughtBy: ['job keys'],
    workloads: ['jobkeys'],
    plant: () =>
      patch(
        PopQueue.prototype,
        'checkpointWith',
        (original) =>
          function (this: PopQueue, offset: number) {
            const checkpoint = original.call(this, offset);
            return checkpoint?.isHeld === true ? checkpoint : undefined;
          },
      ),
  },
  {
    name: 'the key of a delayed job does not follow it into its queue',
    breaks: 'an attempt begins after each change',
    caughtBy: ['lost', 'not live'],
    workloads: ['jobkeys'],
    plant: () => patch(JobKeys.prototype, 'placed', () => () => {}),
  },
  {
    name: 'a dead letter is retried although a newer job has its key',
    breaks: 'no two jobs of a key are unfinished at the same time',
    caughtBy: ['job keys'],
    workloads: ['jobkeys'],
    plant: () =>
      patch(
        RetryGuard.prototype,
        'check',
        (original) =>
          function (this: RetryGuard, entry: AppliedEntry, value: Uint8Array) {
            const verdict = original.call(this, entry, value);
            return verdict === 'drop' && this.dropped() === RetryDrop.keyTaken ? 'admit' : verdict;
          },
      ),
  },
  {
    name: 'a retry does not look at the mark of its dead letter',
    breaks: 'a dead letter is retried once',
    caughtBy: ['job keys'],
    workloads: ['jobkeys'],
    plant: () => patch(Retries.prototype, 'isDead', () => () => true),
  },
];
