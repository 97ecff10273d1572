import type { PermissionEntry } from '../../src/index.ts';
import { BROKER_GROUPS, DESERTED, QUEUES, type Queue } from './queues.ts';
import { ORDERS, READERS } from './streams/readers.ts';
import { REMINDERS } from './streams/waiting-retries.ts';

const names = QUEUES.map(({ name }) => name);
const replies = QUEUES.filter(({ kind }) => kind === 'mails').map(({ name }) => `${name}-replies`);
const topics = [...names, ORDERS, REMINDERS];
const groups = [...names, REMINDERS, ...new Set(READERS.map(({ group }) => group))];
const allow = (actions: readonly string[], kind: 'Topic' | 'Group', all: readonly string[]): PermissionEntry[] =>
  all.map((name) => ({ resource: `${kind}:${name}`, actions }));

/** Each user has what docs/operations/security.md asks for its work, and no more. */
const PERMISSIONS = {
  web: [...allow(['Pub'], 'Topic', topics), ...allow(['Get'], 'Group', names), ...allow(['Sub'], 'Topic', replies)],
  webhook: allow(['Pub'], 'Topic', [...names, DESERTED]),
  worker: [...allow(['Sub'], 'Topic', topics), ...allow(['Sub'], 'Group', groups), ...allow(['Pub'], 'Topic', replies)],
  operator: [...allow(['Pub', 'Sub'], 'Topic', [...names, REMINDERS]), ...allow(['Sub', 'Update'], 'Group', groups)],
};

export type User = keyof typeof PERMISSIONS;
export const USERS = Object.keys(PERMISSIONS) as User[];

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
export const DEFINITIONS = {
  topics: [
    ...QUEUES.map(topicOf),
    ...[...replies, ORDERS, REMINDERS, DESERTED].map((name): Topic => ({ name, queues: inEachGroup(2) })),
  ],
  jobQueues: [...names, DESERTED].map((topic) => ({ topic })),
  groupLimits: QUEUES.flatMap(({ name, isSpread, limit }) =>
    limit === undefined ? [] : { group: name, topic: name, ...limit(isSpread ? BROKER_GROUPS.length : 1) },
  ),
  users: USERS.map((name) => ({ name, passwordFile: `${name}.password`, permissions: PERMISSIONS[name] })),
};
