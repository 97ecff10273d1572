import { Schedules } from '../../../src/broker/sending/schedules/state/schedules.ts';
import { type Canary, patch } from './canary.ts';

export const SCHEDULE_CANARIES: readonly Canary[] = [
  {
    name: 'a new revision of a schedule begins at the next time from now',
    breaks: 'no occurrence is missing beyond the policy',
    caughtBy: ['occurrence missing'],
    workloads: ['schedules'],
    faults: ['frozenDisk', 'isolate', 'transfer'],
    plant: () =>
      patch(
        Schedules.prototype,
        'handle',
        (original) =>
          function (
            this: Schedules,
            command: { readonly type: string; readonly timing: string },
            entry: { readonly index: number },
          ) {
            // White space in the JSON makes every timing count as a new one.
            const timing = command.timing + ' '.repeat(entry.index % 7);
            const isSet = command.type === 'scheduleSet' || command.type === 'scheduleSetBy';
            return original.call(this, isSet ? { ...command, timing } : command, entry);
          },
      ),
  },
];
