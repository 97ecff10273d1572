import type { PopRequest } from '../../../protocol/operations/pops.ts';
import { PushKind } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Claimant } from './filter-claims.ts';

/**
 * One worker without order breaks it for the whole group. The leader and both workers log that once, however long it
 * lasts.
 */
export function reportMixedOrder(
  context: BrokerContext,
  { group, topic }: PopRequest,
  ordered: Claimant,
  unordered: Claimant,
): void {
  const { metrics, observations, state } = context;
  if (
    state.controls.of(group)?.settings.order !== undefined ||
    observations.warned.add(`order ${group} ${topic}`, null) > 1
  )
    return;

  const worker = typeof unordered === 'string' ? unordered : unordered.clientId;
  const remedy = `give every worker the option, or run 'ledgermq group set ${group} --order key'`;
  metrics.event('worker breaks the order', {
    group,
    topic,
    worker,
    reason: 'it lacks `ordered`, which other workers have',
    remedy,
  });

  const cause = `worker ${JSON.stringify(worker)} of consumer group ${group} takes jobs of ${topic} without \`ordered\``;
  const text = `${cause}, and so breaks the order that other workers ask for: ${remedy}`;
  for (const each of new Set([ordered, unordered]))
    if (typeof each !== 'string') each.push(PushKind.groupWarning, { group, topic, text });
}
