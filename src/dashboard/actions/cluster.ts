import { readersOf } from '../answers/topics.ts';
import type { Actions, DeletePreview, Done } from '../api/actions.ts';
import { replicaStates } from '../diagnosis/replica-states.ts';
import { missingTopic } from '../readings/missing-topic.ts';
import { badRequest, changed } from '../refusal.ts';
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
  if (!replica.canLead)
    throw changed(
      `${name} cannot lead now: ${replica.fault ?? `${replica.behind ?? 'an unknown number of'} entries behind`}.`,
    );
  await cluster.admin.transferLeadership(brokerName, replicaId);
  lists.replicas.forget();
  return { message: `${name} is the leader.` };
}

export async function createTopic(
  { cluster, lists }: Sources,
  request: Actions['createTopic']['request'],
): Promise<Done> {
  const { topic, ...definition } = request;
  const routes = await cluster.admin.createTopic(topic, definition);
  lists.topics.forget();
  const queues = routes[0]?.placement.reduce((sum, place) => sum + place.queues, 0) ?? 0;
  return { message: `Topic ${topic} has ${queues} queues.` };
}

export async function sendMessage(
  sources: Sources,
  { key, ...message }: Actions['sendMessage']['request'],
): Promise<Actions['sendMessage']['answer']> {
  // With autoCreateTopics, the send would bring back a topic that was deleted while the page was open.
  await existing(sources, message.topic);
  const { msgId } = await sources.cluster.send({ ...message, ...(key !== undefined && { keys: [key] }) });
  sources.lists.topics.forget();
  return { msgId, message: `The message is stored in ${message.topic}.` };
}

export async function previewDeleteTopic(
  sources: Sources,
  { topic }: Actions['previewDeleteTopic']['request'],
): Promise<DeletePreview> {
  const { messages } = await existing(sources, topic);
  const { groups } = (await sources.lists.groups.fresh()).value;
  await sources.backlogs.complete(groups.values());
  return { messages, groups: readersOf(sources, topic, groups) };
}

export async function deleteTopic(
  sources: Sources,
  { topic, typed, readers }: Actions['deleteTopic']['request'],
): Promise<Done> {
  if (typed !== topic)
    throw badRequest(`Type the name of the topic, ${topic}, to delete it. You typed ${JSON.stringify(typed)}.`);
  const { groups } = await previewDeleteTopic(sources, { topic });
  const unseen = (groups ?? []).filter(({ group, members }) => members > 0 && !readers.includes(group));
  if (unseen.length > 0)
    throw changed(`${unseen.map(({ group }) => group).join(', ')} began to read ${topic}. Look at its groups again.`);
  await sources.cluster.admin.deleteTopic(topic);
  sources.lists.topics.forget();
  return { message: `Topic ${topic} is deleted.` };
}

/** @throws Refusal CHANGED */
async function existing({ cluster, lists }: Sources, topic: string): Promise<{ readonly messages: number }> {
  const { value } = await lists.topics.fresh();
  const found = value.topics.get(topic);
  if (found === undefined && value.failed.length > 0) throw await missingTopic(cluster, topic, value);
  if (found === undefined) throw changed(`There is no topic ${topic} any more.`);
  return found;
}
