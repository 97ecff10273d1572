import { QueueLocks } from '../../../src/broker/streams/groups/state/queue-locks.ts';
import { type Canary, patch, together } from './canary.ts';

/** Applies the commands of this type to all locks, however recent their renewal is. */
function coveringAll(type: 'queuesUnlock' | 'queueLocksExpire'): () => void {
  return patch(
    QueueLocks.prototype,
    'handle',
    (original) =>
      function (this: QueueLocks, ...[command, entry]: Parameters<QueueLocks['handle']>) {
        return original.call(this, command.type === type ? { ...command, upToIndex: entry.index } : command, entry);
      },
  );
}

export const LOCK_CANARIES: readonly Canary[] = [
  {
    name: 'a late unlock ends a lock that was renewed meanwhile',
    breaks: 'a queue has one lock holder',
    caughtBy: ['two lock holders'],
    workloads: ['locks'],
    plant: () => coveringAll('queuesUnlock'),
  },
  {
    name: 'locks expire at the first check',
    breaks: 'a lock lasts for a minute after its renewal',
    caughtBy: ['two lock holders'],
    workloads: ['locks'],
    plant: () =>
      together(
        coveringAll('queueLocksExpire'),
        patch(QueueLocks.prototype, 'hasUpTo', () => () => true),
      ),
  },
];
