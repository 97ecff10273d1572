import { Op } from '../../../protocol/operations.ts';
import type { ClientCore } from '../../client-core.ts';

/** Short, because the call that needs the route follows with its own timeout. */
const ROUTE_MS = 1_000;

/**
 * The sorted names of the broker groups that have queues of a topic. One of their leaders confirms the known route,
 * which may be older than a change that has just ended: a lookup would miss the jobs in an added group.
 * @returns null if the route is unknown, or the topic has left it
 */
export async function routedGroups(core: ClientCore, topic: string): Promise<string[] | null> {
  const { router } = core;
  const known = await router.find(topic, ROUTE_MS).catch(() => null);
  if (known === null) return null;
  const asked = known.route.placement.map(({ brokerName }) =>
    core.askLeader(brokerName, Op.route, { topics: [topic] }, ROUTE_MS),
  );
  const answer = await Promise.any(asked).catch(() => null);
  if (answer?.body.topics.length === 0) return null;
  if (answer !== null) router.merge(answer.body);
  return (router.topic(topic) ?? known).route.placement.map(({ brokerName }) => brokerName).sort();
}
