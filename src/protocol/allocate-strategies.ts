/**
 * Strategies for assigning a group's queues to its members, with RocketMQ's names where it has the same strategy. The
 * group's first member decides; a member with another strategy is rejected with GROUP_MODE_CONFLICT. `broadcasting`:
 * queues have no owner, every member reads all of them.
 */
export const ALLOCATE_STRATEGIES = [
  'sticky',
  'averagely',
  'averagelyByCircle',
  'consistentHash',
  'byConfig',
  'byMachineRoom',
  'machineRoomNearby',
  'broadcasting',
] as const;
export type AllocateStrategy = (typeof ALLOCATE_STRATEGIES)[number];
/** `byClients`: the members share out the queues themselves, as RocketMQ's classic clients do. */
export type GroupStrategy = AllocateStrategy | 'byClients';
