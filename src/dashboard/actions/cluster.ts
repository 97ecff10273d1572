import { counted } from '../../base/counted.ts';
import type { Actions, Done } from '../api/actions.ts';
import { replicaStates } from '../diagnosis/replica-states.ts';
import { changed } from '../refusal.ts';
import { messageIdOf } from '../search/find-message.ts';
import type { Sources } from '../sources.ts';

export async function cancelDelayed(
  { cluster }: Sources,
  { msgId, topic }: Actions['cancelDelayed']['request'],
): Promise<Done> {
  const id = messageIdOf(msgId);
  await cluster.admin.cancelDelayed(id, topic);
  return { message: `${id} is cancelled and will not be delivered.` };
}

/** Refuses a replica that is behind: writes would wait until it has caught up. */
export async function transferLeadership(
  { cluster, lists }: Sources,
  request: Actions['transferLeadership']['request'],
): Promise<Done> {
  const { brokerName, replicaId } = request;
  const replicas = replicaStates((await lists.replicas.fresh()).value);
  const replica = replicas.find((each) => each.brokerName === brokerName && each.replicaId === replicaId);
  const name = `Replica ${brokerName}-${replicaId}`;
  if (replica === undefined) throw changed(`${name} does not exist.`);
  if (replica.role === 'leader') return { message: `${name} is the leader already.` };
  if (!replica.canLead) {
    const entries =
      replica.behind === null ? 'an unknown number of entries' : counted(replica.behind, 'entry', 'entries');
    throw changed(`${name} cannot lead now: ${replica.fault ?? `${entries} behind`}.`);
  }
  await cluster.admin.transferLeadership(brokerName, replicaId);
  lists.replicas.forget();
  return { message: `${name} is the leader.` };
}
