import { LedgerError } from '../../protocol/errors.ts';
import { openPlaces } from '../../protocol/open-places.ts';
import type { TopicRoute } from '../../protocol/operations/routes.ts';
import { Op } from '../../protocol/operations.ts';
import { MAX_PRIORITIES, MIN_PRIORITIES } from '../../protocol/priorities.ts';
import { ADMIN_TIMEOUT_MS } from '../admin/group-port.ts';
import { assertApplied, topicsOf } from '../admin/topics/topic-admin.ts';
import { DEFAULT_TOPIC, fixedPrioritiesText } from '../admin/topics/topic-plan.ts';
import { routedGroups } from '../admin/topics/topic-route.ts';
import type { ClientCore } from '../client-core.ts';
import { whole } from '../options/field.ts';
import { Shape } from '../options/shape.ts';

/** Options of create(). Give at most one of them. */
export interface CreateOptions {
  /** Number of priorities, 2…32. It is fixed. Jobs then have a `priority` from 0 to one less. Default: none. */
  readonly priorities?: number;
  /** Number of queues in the topic, 1…65535. With 1, jobs begin in the order in which they were added. Default: 8. */
  readonly queues?: number;
}

export const CREATE_OPTIONS = new Shape<CreateOptions>(
  'options of create()',
  { priorities: whole(MIN_PRIORITIES, MAX_PRIORITIES), queues: whole(1, 0xffff, 'queues') },
  {
    known: {
      fifo: 'queues: 1',
      concurrency: 'limit(), or the options of work()',
      replication: 'admin.updateTopic()',
      perm: 'admin.updateTopic()',
      messageType: 'admin.updateTopic()',
    },
  },
);

/**
 * Makes sure that the topic of a job queue exists. An existing one is only read: every process may call this at its
 * start, so it must need neither the permission to create topics, nor the broker groups in which the queue has no part.
 * @throws LedgerError BAD_REQUEST, TOPIC_EXISTS, and as TopicAdmin.create()
 */
export async function ensureTopic(core: ClientCore, topic: string, given: CreateOptions): Promise<void> {
  const options = CREATE_OPTIONS.read(given);
  if (options.priorities !== undefined && options.queues !== undefined)
    throw new LedgerError('BAD_REQUEST', 'give either priorities or queues, not both: each priority is a queue');

  await core.router.findBrokers(ADMIN_TIMEOUT_MS);
  const known = (await routedGroups(core, topic)) === null ? undefined : core.router.topic(topic)?.route;
  assertMatches(known ?? (await createTopic(core, topic, options)), options);
}

/** @returns the topic of another client, if that was faster */
async function createTopic(core: ClientCore, topic: string, options: CreateOptions): Promise<TopicRoute> {
  const { priorities, queues = priorities ?? DEFAULT_TOPIC.queues } = options;
  const outcome = await topicsOf(core).create(topic, { ...DEFAULT_TOPIC, queues, priorities }, 'home');
  assertApplied(outcome);

  // Until a push arrives, the router may still have the route of a deleted topic with this name.
  for (const { brokerName } of outcome.record.placement)
    core.router.merge((await core.askLeader(brokerName, Op.route, { topics: [topic] }, ADMIN_TIMEOUT_MS)).body);
  return outcome.record;
}

/** @throws LedgerError TOPIC_EXISTS */
function assertMatches(route: TopicRoute, { priorities, queues }: CreateOptions): void {
  const hasOtherPriorities = priorities !== undefined && priorities !== route.priorities;
  if (hasOtherPriorities) throw new LedgerError('TOPIC_EXISTS', fixedPrioritiesText(route));

  // The sum counts, because one queue in each of three broker groups gives no order.
  const present = openPlaces(route.placement).reduce((sum, place) => sum + place.queues, 0);
  if (queues === undefined || queues === present) return;
  const remedy =
    queues > present
      ? `add queues with \`ledgermq topic update ${route.topic} --queues N\``
      : 'use another name, because queues cannot be removed';
  const cause = `${route.topic} exists, and its number of queues is ${present}, not ${queues}`;
  throw new LedgerError('TOPIC_EXISTS', `${cause}: omit the option to accept that, or ${remedy}`);
}
