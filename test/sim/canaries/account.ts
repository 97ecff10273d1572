import { type Backlog, Backlogs } from '../../../src/broker/storage/retention/backlog/state/backlogs.ts';
import { Drops } from '../../../src/broker/storage/retention/backlog/state/drops.ts';
import { BacklogPolicies } from '../../../src/broker/storage/retention/backlog/state/policies.ts';
import { isDlqTopic } from '../../../src/protocol/names.ts';
import { SHORT_LOG, YOUNG_LOG } from '../workloads/workload.ts';
import { type Canary, patch } from './canary.ts';

const KEEPING = { ...YOUNG_LOG, retentionBytes: 0, backlogPolicy: 'keep' } as const;

/** Hides backlogs from the leader's plans and from apply alike. */
function overlooking(isHidden: (backlog: Backlog) => boolean): () => void {
  return patch(
    Backlogs.prototype,
    'each',
    (original) =>
      function (this: Backlogs, ...[moment, budget, visit]: Parameters<Backlogs['each']>) {
        return original.call(this, moment, budget, (backlog: Backlog) => isHidden(backlog) || visit(backlog));
      },
  );
}

export const ACCOUNT_CANARIES: readonly Canary[] = [
  {
    name: 'age deletes a backlog',
    breaks: 'the account: a backlog is kept',
    caughtBy: ['backlog deleted'],
    config: KEEPING,
    plant: () => patch(BacklogPolicies.prototype, 'keeps', () => () => false),
  },
  {
    name: 'dead letters are deleted like consumed messages',
    breaks: 'the account: dead letters are kept',
    caughtBy: ['drops miscounted'],
    workloads: ['replays'],
    config: KEEPING,
    plant: () => overlooking(({ queue }) => isDlqTopic(queue.topic.name)),
  },
  {
    name: 'a queue without an offset has no backlog',
    breaks: 'the account: a group claims all queues of its topics',
    caughtBy: ['drops miscounted'],
    workloads: ['backlog'],
    config: KEEPING,
    plant: () => overlooking(({ queue, from }) => queue.queueId > 0 && from === queue.minOffset),
  },
  {
    name: 'a limit drops messages in silence',
    breaks: 'the account: every drop is reported',
    caughtBy: ['drops miscounted'],
    config: SHORT_LOG,
    plant: () => patch(Drops.prototype, 'record', () => () => {}),
  },
  {
    name: 'finished jobs behind an unfinished one count as dropped',
    breaks: 'the account: only real drops are reported',
    caughtBy: ['drops miscounted'],
    workloads: ['backlog'],
    config: SHORT_LOG,
    plant: () =>
      patch(
        Backlogs.prototype,
        'countBefore',
        () =>
          ({ from }: Backlog, end: number) =>
            Math.max(0, end - from),
      ),
  },
  {
    name: 'a restart forgets the drops',
    breaks: 'the account: drops are replicated state',
    caughtBy: ['drops miscounted'],
    workloads: ['backlog'],
    faults: ['kill'],
    config: SHORT_LOG,
    plant: () => patch(Drops.prototype, 'unpack', () => () => {}),
  },
];
