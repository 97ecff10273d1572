import {
  type RetentionPlan,
  RetentionPlanner,
} from '../../../src/broker/storage/retention/extended/retention-planner.ts';
import { RetainedMessages } from '../../../src/broker/storage/retention/extended/state/retained-messages.ts';
import { SHORT_LOG } from '../workloads/workload.ts';
import { type AnyMethod, type Canary, patch } from './canary.ts';

/** Changes every queue's part of a retention plan. */
function changePlans(change: (queue: RetentionPlan['queues'][number]) => RetentionPlan['queues'][number]): () => void {
  return patch(
    RetentionPlanner.prototype,
    'plan',
    (original: AnyMethod) =>
      async function (this: RetentionPlanner, ...args: never[]) {
        const plan = (await original.apply(this, args)) as RetentionPlan;
        return { ...plan, queues: plan.queues.map(change) };
      },
  );
}

export const EXTENDED_RETENTION_CANARIES: readonly Canary[] = [
  {
    name: 'retained messages are not copied again when a trim removes their copies',
    breaks: 'an extended retention outlasts many trims',
    caughtBy: ['not retained'],
    workloads: ['keeping'],
    config: SHORT_LOG,
    groupSizes: [1],
    plant: () => changePlans((queue) => ({ ...queue, again: [] })),
  },
  {
    name: 'a restored state has lost the retained messages',
    breaks: 'retained messages are part of the state',
    caughtBy: ['state differs', 'not retained', 'lost'],
    workloads: ['keeping'],
    faults: ['kill'],
    config: SHORT_LOG,
    plant: () => patch(RetainedMessages.prototype, 'unpack', () => () => undefined),
  },
  {
    name: 'the newest batch of a queue is left out of the retention plan',
    breaks: 'retained messages have no gap',
    caughtBy: ['not retained', 'lost', 'offset gap', 'not live'],
    workloads: ['keeping'],
    config: SHORT_LOG,
    groupSizes: [1],
    plant: () => changePlans((queue) => ({ ...queue, to: queue.to - 1 })),
  },
];
