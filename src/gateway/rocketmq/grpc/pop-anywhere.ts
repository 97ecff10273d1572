/**
 * A simple consumer has one receive call open at a time, and names one broker group in it. If only that group were
 * asked, a message in another one would wait until the consumer has polled each of the first group's queues in vain.
 */

import { PopRotation } from '../../../client/pop/pop-rotation.ts';
import type { PopSource } from '../../../client/pop/pop-source.ts';
import type { PoppedMessage } from '../../../client/pop/popped-message.ts';
import { isDlqTopic } from '../../../protocol/names.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { GatewayCluster } from '../cluster.ts';
import type { ClientCall } from './client-call.ts';

/**
 * The broker groups from which a simple consumer receives. It reads an ordered topic where it says.
 * @throws LedgerError TOPIC_NOT_FOUND
 */
export async function groupsToReceiveFrom(cluster: GatewayCluster, topic: string, named: string): Promise<string[]> {
  if (await cluster.isOrdered(topic)) return [named];
  const { router } = cluster.core;
  const readable = router.topic(topic)?.route.placement.filter(({ perm = Perm.read }) => (perm & Perm.read) !== 0);
  const groups = isDlqTopic(topic) ? [...router.brokers] : (readable ?? []);
  return groups.length === 0 ? [named] : groups.map(({ brokerName }) => brokerName);
}

/**
 * Asks the sources in rotation until one has messages. The first is drawn at random, so that a backlog in one does not
 * starve the others.
 * @param pop waits at one source, and returns no messages if none came in that time @param endMs monotonic
 */
export function popAnywhere(
  { cluster: { core }, client, signal }: ClientCall,
  sources: readonly PopSource[],
  maxMessages: number,
  endMs: number,
  pop: (source: PopSource, maxMessages: number, waitMs: number) => Promise<PoppedMessage[]>,
): Promise<PoppedMessage[]> {
  const isReachable = ({ brokerName }: PopSource): boolean => core.router.leader(brokerName)?.ready === true;
  const rotation = new PopRotation(core, {
    async pop(source, count, waitMs) {
      // A broker group without a leader would hold up each call for seconds.
      if (!isReachable(source) && sources.some(isReachable)) return null;
      const popped = await pop(source, count, waitMs);
      return popped.length === 0 ? null : popped;
    },
    isClosed: () => signal.aborted || client.gone.aborted,
    onError: () => undefined,
  });
  const first = Math.floor(core.io.random.unit() * sources.length);
  return rotation.pop([...sources.slice(first), ...sources.slice(0, first)], maxMessages, endMs);
}
