/** Bodies of `topicPut` for the topics of a fake broker, as a client plans them from the present record. */
import { assert } from '../../../src/base/assert.ts';
import { versionAfter } from '../../../src/broker/admin/topics/state/topic-records.ts';
import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import type { RequestBody } from '../../../src/protocol/operations.ts';

type TopicPut = RequestBody<'topicPut'>;
type Settings = Partial<Pick<TopicPut, 'perm' | 'messageType' | 'replication'>> & { readonly queues?: number };
interface WithState {
  readonly machine: BrokerStateMachine;
}

/** Creates a topic in this broker group alone. Its incarnation is the id that it gets in the log. */
export function newTopic({ machine }: WithState, topic: string, { queues = 1, ...settings }: Settings = {}): TopicPut {
  const placement = [{ brokerName: machine.brokerName, queues }];
  const first = { topic, topicId: machine.topics.nextTopicId, version: 1, placement, deleted: false };
  return { ...first, perm: 6, messageType: 'normal', replication: 2, ...settings };
}

export function changedTopic({ machine }: WithState, topic: string, { queues, ...settings }: Settings): TopicPut {
  const record = machine.topics.record(topic);
  assert(record !== null, `the broker has no topic ${topic}`);

  const { name: _, incarnation: topicId, placement: places, ...rest } = record;
  const placement = places.map((place) =>
    place.brokerName === machine.brokerName ? { ...place, queues: queues ?? place.queues } : place,
  );
  return { ...rest, ...settings, topic, topicId, version: versionAfter(record), placement, known: true };
}

export const deletedTopic = (broker: WithState, topic: string): TopicPut => ({
  ...changedTopic(broker, topic, {}),
  deleted: true,
});
