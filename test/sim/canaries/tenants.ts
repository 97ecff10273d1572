import { LimitShare } from '../../../src/broker/jobs/controls/state/limit-share.ts';
import { Key, NO_KEY } from '../../../src/broker/jobs/pop/by-key/key.ts';
import { KeyIndex } from '../../../src/broker/jobs/pop/by-key/key-index.ts';
import { PoppedDelivery } from '../../../src/client/pop/popped-delivery.ts';
import type { TopicLimit } from '../../../src/protocol/operations/group-controls.ts';
import { type Canary, patch, patchGetter } from './canary.ts';

export const TENANT_CANARIES: readonly Canary[] = [
  {
    name: 'a new leader delivers without the keys of the jobs in progress',
    breaks: 'the limits and fairness of keys hold across changes of leader',
    caughtBy: ['over key concurrency', 'key not resting', 'key passed over'],
    workloads: ['tenants'],
    faults: ['transfer'],
    plant: () =>
      patch(
        KeyIndex.prototype,
        'learn',
        (original) =>
          function (this: KeyIndex, offset: number, hash: number) {
            return original.call(this, offset, this.knowsStarted ? hash : NO_KEY);
          },
      ),
  },
  {
    name: 'reserved jobs take no place of their key',
    breaks: 'at most that many jobs of a key are in progress',
    caughtBy: ['over key concurrency'],
    workloads: ['tenants'],
    plant: () => patchGetter(Key.prototype, 'inProgress', ({ counts }) => counts.running),
  },
  {
    name: 'each key gets a second burst after an election',
    breaks: "a key's deliveries are evenly spaced across changes of leader",
    caughtBy: ['over key rate'],
    workloads: ['tenants'],
    faults: ['transfer'],
    plant: () => patch(LimitShare, 'exhausted', () => (limit: TopicLimit) => new LimitShare(limit)),
  },
  {
    name: 'a job that its handler gives back is refunded to its key',
    breaks: "each job that a handler sees counts towards its key's rate",
    caughtBy: ['over key rate'],
    workloads: ['tenants'],
    plant: () =>
      patch(
        PoppedDelivery.prototype,
        'giveBack',
        (original) =>
          function (this: PoppedDelivery, invisibleMs?: number) {
            return this.isChanged
              ? original.call(this, invisibleMs)
              : PoppedDelivery.giveBackAll([this], invisibleMs, true);
          },
      ),
  },
  {
    name: 'a back-off holds only its own job',
    breaks: 'no job of a key is delivered during its back-off',
    caughtBy: ['key not resting'],
    workloads: ['tenants'],
    plant: () =>
      patch(
        Key.prototype,
        'waitReason',
        (original) =>
          function (this: Key, ...given: unknown[]) {
            const { resting } = this.counts;
            this.counts.resting = 0;
            const reason = original.apply(this, given);
            this.counts.resting = resting;
            return reason;
          },
      ),
  },
  {
    name: 'a failing key goes on starting jobs',
    breaks: "one key cannot use up its group's retries",
    caughtBy: ['too many retries of a key'],
    workloads: ['tenants'],
    plant: () => patchGetter(Key.prototype, 'hasTooManyRetries', () => false),
  },
  {
    name: 'queues are compared without their jobs in progress',
    breaks: 'the key with the fewest jobs in progress goes first',
    caughtBy: ['key passed over'],
    workloads: ['tenants'],
    plant: () =>
      patch(
        KeyIndex.prototype,
        'offer',
        (original) =>
          function (this: KeyIndex, filter: unknown) {
            const offer = original.call(this, filter);
            return offer && { ...offer, inProgress: 0 };
          },
      ),
  },
];
