import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { TopicReconciler } from '../../../src/broker/admin/topics/topic-reconciler.ts';
import { type BrokerContext, Leadership } from '../../../src/broker/context.ts';
import type { PendingCommands } from '../../../src/broker/requests/proposals/pending-commands.ts';
import type { Scheduler } from '../../../src/io/scheduler.ts';
import type { AppliedTopic, TopicRecord } from '../../../src/routing/records.ts';
import { countingScheduler } from './counting-scheduler.ts';

/** A topic of one queue in each of the groups a and b. */
export const ORDERS: TopicRecord = {
  name: 'orders',
  incarnation: 7,
  version: 1,
  placement: [
    { brokerName: 'a', queues: 1 },
    { brokerName: 'b', queues: 1 },
  ],
  perm: 6,
  messageType: 'normal',
  replication: 2,
  deleted: false,
};

/**
 * Commands that a new leader of the group proposes.
 * @param state of the group
 * @param applied topics that it knows through gossip
 */
export function proposedOnHearing(state: object, brokerName: string, applied: readonly AppliedTopic[]): object[] {
  const { reconciler, proposed } = reconcilerOf(
    state,
    brokerName,
    applied,
    countingScheduler({ defer: () => undefined }),
  );
  reconciler.becameReady();
  return proposed;
}

/** The reconciler of a ready leader, and the commands that it proposes. */
export function reconcilerOf(
  state: object,
  brokerName: string,
  applied: readonly AppliedTopic[],
  scheduler: Scheduler,
) {
  const leadership = new Leadership();
  leadership.roleChanged(true, 1);
  leadership.noopApplied(1);
  leadership.levelApplied(NEWEST_FEATURE_LEVEL);
  const proposed: object[] = [];
  const context = {
    scheduler,
    leadership,
    deadlines: { set: () => undefined, remove: () => undefined },
    state,
    metrics: { event: () => undefined },
  } as unknown as BrokerContext;
  const commands = { propose: (command: object) => void proposed.push(command) } as unknown as PendingCommands;
  const byName = Map.groupBy(applied, ({ record }) => record.name);
  const cluster = {
    onTopic: () => () => undefined,
    appliedTopics: (topic: string) => byName.get(topic) ?? [],
    allAppliedTopics: () => applied,
    forgetsDeleted: () => false,
  };
  return { reconciler: new TopicReconciler(context, commands, cluster, brokerName), proposed, leadership };
}
