import { GroupControls } from '../../../src/broker/jobs/controls/state/group-controls.ts';
import { LimitShare } from '../../../src/broker/jobs/controls/state/limit-share.ts';
import { PopTable } from '../../../src/broker/jobs/pop/state/pop-table.ts';
import { type Canary, patch } from './canary.ts';

/** Confirms commands of this type without applying them. */
const ignoring = (type: string): (() => void) =>
  patch(
    GroupControls.prototype,
    'handle',
    (original) =>
      function (this: GroupControls, command: { readonly type: string }, entry: unknown) {
        return command.type === type ? { error: 0, results: [] } : original.call(this, command, entry);
      },
  );

export const CONTROL_CANARIES: readonly Canary[] = [
  {
    name: 'a pause is confirmed and not applied',
    breaks: 'a paused group gets no messages',
    caughtBy: ['not paused'],
    workloads: ['controls'],
    plant: () => ignoring('groupPause'),
  },
  {
    name: "a group's settings are confirmed and not applied",
    breaks: "the group's retry limit wins over the consumer's",
    caughtBy: ['too many attempts'],
    workloads: ['controls'],
    plant: () => ignoring('groupSettingsSet'),
  },
  {
    name: "deliveries are not charged to their group's rate",
    breaks: 'no span of time has more than its share and one burst',
    caughtBy: ['over rate'],
    workloads: ['controls'],
    plant: () => patch(LimitShare.prototype, 'charge', () => () => undefined),
  },
  {
    name: 'messages that are with consumers take no place',
    breaks: "a group's concurrency holds over all its consumers",
    caughtBy: ['over concurrency'],
    workloads: ['controls'],
    plant: () =>
      patch(PopTable.prototype, 'inProgress', () => () => ({ messages: 0, firstEndMs: Number.POSITIVE_INFINITY })),
  },
];
