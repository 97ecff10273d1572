import { DeathCounts } from '../../../src/broker/streams/groups/state/death-counts.ts';
import { type Canary, patch } from './canary.ts';

export const POISON_CANARIES: readonly Canary[] = [
  {
    name: 'the deaths of owners are not counted',
    breaks: 'a message that kills its process becomes a dead letter',
    caughtBy: ['poison not found'],
    workloads: ['poison'],
    groupSizes: [1],
    plant: () => patch(DeathCounts.prototype, 'died', () => () => {}),
  },
  {
    name: 'a message is blamed for deaths although it never ran alone',
    breaks: 'the messages that die beside a poison message are handled',
    caughtBy: ['bystander blamed'],
    workloads: ['poison'],
    groupSizes: [1],
    plant: () =>
      patch(
        DeathCounts.prototype,
        'at',
        (original) =>
          function (this: DeathCounts, ...args: never[]) {
            const count = original.apply(this, args) as ReturnType<DeathCounts['at']>;
            return count.owners === 0 ? count : { ...count, owners: count.owners + 2, isCause: true };
          },
      ),
  },
];
