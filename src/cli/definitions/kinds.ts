import type { Kind } from './kind.ts';
import { BACKLOGS } from './kinds/backlogs.ts';
import { LIMITS_OF_GROUPS } from './kinds/group-limits.ts';
import { SETTINGS_OF_GROUPS } from './kinds/group-settings.ts';
import { JOB_QUEUES } from './kinds/job-queues.ts';
import { LIMITS_OF_KEYS } from './kinds/key-limits.ts';
import { QUOTAS } from './kinds/quotas.ts';
import { RETENTIONS } from './kinds/retentions.ts';
import { SCHEDULES } from './kinds/schedules.ts';
import { TOPICS } from './kinds/topics.ts';
import { USERS } from './kinds/users.ts';

/**
 * In the order in which they are applied: a quota may make room for topics, and a limit needs its topic. Deletions go
 * backwards.
 */
export const KINDS: readonly Kind[] = [
  QUOTAS,
  TOPICS,
  JOB_QUEUES,
  RETENTIONS,
  BACKLOGS,
  SETTINGS_OF_GROUPS,
  LIMITS_OF_GROUPS,
  LIMITS_OF_KEYS,
  SCHEDULES,
  USERS,
];
