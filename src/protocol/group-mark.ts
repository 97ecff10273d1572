/**
 * An operator's decision about a whole broker group. `drained`: new topics get no queues here. `removed`: the same, and
 * the group has left the cluster until it is opened again. Order and numbers are stored in the log.
 */
export const GROUP_MARKS = ['open', 'drained', 'removed'] as const;
export type GroupMark = (typeof GROUP_MARKS)[number];
