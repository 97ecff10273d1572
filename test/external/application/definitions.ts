import { BROKER_GROUPS, QUEUES, type Queue } from './queues.ts';

const names = QUEUES.map(({ name }) => name);
const replies = QUEUES.filter(({ kind }) => kind === 'mails').map(({ name }) => `${name}-replies`);
const allow = (actions: readonly string[], kind: 'Topic' | 'Group', all: readonly string[]): object[] =>
  all.map((name) => ({ resource: `${kind}:${name}`, actions }));

/** Each user has what docs/operations/security.md asks for its work, and no more. */
const PERMISSIONS = {
  web: [...allow(['Pub'], 'Topic', names), ...allow(['Get'], 'Group', names), ...allow(['Sub'], 'Topic', replies)],
  webhook: allow(['Pub'], 'Topic', names),
  worker: [...allow(['Sub'], 'Topic', names), ...allow(['Sub'], 'Group', names), ...allow(['Pub'], 'Topic', replies)],
  operator: [...allow(['Pub', 'Sub'], 'Topic', names), ...allow(['Sub', 'Update'], 'Group', names)],
};

export type User = keyof typeof PERMISSIONS;
export const USERS = Object.keys(PERMISSIONS) as User[];

function topicOf({ name, isSpread, priorities }: Queue): object {
  const queues = isSpread ? Object.fromEntries(BROKER_GROUPS.map((brokerName) => [brokerName, priorities ?? 4])) : undefined;
  return { name, queues, priorities };
}

/** The file for `ledgermq definitions apply`. Nothing else creates topics or users. */
export const DEFINITIONS = {
  topics: [...QUEUES.map(topicOf), ...replies.map((name) => ({ name }))],
  jobQueues: names.map((topic) => ({ topic })),
  groupLimits: QUEUES.flatMap(({ name, isSpread, limit }) =>
    limit === undefined ? [] : { group: name, topic: name, ...limit(isSpread ? BROKER_GROUPS.length : 1) },
  ),
  users: USERS.map((name) => ({ name, passwordFile: `${name}.password`, permissions: PERMISSIONS[name] })),
};
