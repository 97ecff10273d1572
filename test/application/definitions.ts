import type { PermissionEntry } from '../../src/index.ts';
import { BROKER_GROUPS, DESERTED, type Queue } from './queues.ts';
import { SIGNUPS } from './streams/late-consumer.ts';
import { ORDERS, READERS } from './streams/readers.ts';
import { REMINDERS } from './streams/waiting-retries.ts';

const allow = (actions: readonly string[], kind: 'Topic' | 'Group', all: readonly string[]): PermissionEntry[] =>
  all.map((name) => ({ resource: `${kind}:${name}`, actions }));

const repliesOf = (queues: readonly Queue[]): string[] =>
  queues.filter(({ kind }) => kind === 'mails').map(({ name }) => `${name}-replies`);

export const USERS = ['web', 'webhook', 'worker', 'operator'] as const;
export type User = (typeof USERS)[number];

/** Each user has what docs/operations/security.md asks for its work, and no more. */
function permissionsOf(queues: readonly Queue[]): Record<User, PermissionEntry[]> {
  const names = queues.map(({ name }) => name);
  const replies = repliesOf(queues);
  const addedTo = queues.filter(({ isAddedToByHandlers }) => isAddedToByHandlers).map(({ name }) => name);
  const topics = [...names, ORDERS, REMINDERS, SIGNUPS];
  const groups = [...names, REMINDERS, SIGNUPS, ...new Set(READERS.map(({ group }) => group))];
  return {
    web: [...allow(['Pub'], 'Topic', topics), ...allow(['Get'], 'Group', names), ...allow(['Sub'], 'Topic', replies)],
    webhook: allow(['Pub'], 'Topic', [...names, DESERTED]),
    worker: [
      ...allow(
        ['Sub'],
        'Topic',
        topics.filter((name) => !addedTo.includes(name)),
      ),
      ...allow(['Sub'], 'Group', groups),
      ...allow(['Pub'], 'Topic', replies),
      ...allow(['Pub', 'Sub'], 'Topic', addedTo),
    ],
    operator: [...allow(['Pub', 'Sub'], 'Topic', [...names, REMINDERS]), ...allow(['Sub', 'Update'], 'Group', groups)],
  };
}

interface Topic {
  readonly name: string;
  /** By broker group. Default: the product chooses. */
  readonly queues?: Record<string, number> | undefined;
  readonly priorities?: number | undefined;
}

const inEachGroup = (queues: number) => Object.fromEntries(BROKER_GROUPS.map((brokerName) => [brokerName, queues]));

function topicOf({ name, isSpread, priorities }: Queue): Topic {
  return { name, queues: isSpread ? inEachGroup(priorities ?? 4) : undefined, priorities };
}

/** The file for `ledgermq definitions apply`. */
export const definitionsOf = (queues: readonly Queue[]) => ({
  topics: [
    ...queues.map(topicOf),
    ...[...repliesOf(queues), ORDERS, REMINDERS, SIGNUPS, DESERTED].map(
      (name): Topic => ({ name, queues: inEachGroup(2) }),
    ),
  ],
  jobQueues: [...queues.map(({ name }) => name), DESERTED].map((topic) => ({ topic })),
  groupLimits: queues.flatMap(({ name, isSpread, limit }) =>
    limit === undefined ? [] : { group: name, topic: name, ...limit(isSpread ? BROKER_GROUPS.length : 1) },
  ),
  users: USERS.map((name) => ({ name, passwordFile: `${name}.password`, permissions: permissionsOf(queues)[name] })),
});
