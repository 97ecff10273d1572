import { LedgerError } from '../../protocol/errors.ts';
import { checkTopicName } from '../../protocol/names.ts';
import type { TypedTopics } from '../messages/recipient.ts';
import type { CommonConsumerOptions } from '../options.ts';
import { nameOf, type TypedTopic } from '../typed/typed-topic.ts';
import { failingOpen, type MessageFilter, messageFilter } from './message-filter.ts';

/** Limit of the brokers for each member of a group. A pop consumer keeps a request open for each topic. */
const MAX_TOPICS = 1_000;

/**
 * The topics of a consumer, each with its filter; null: all messages match.
 * @param onError receives the errors of filter functions @throws LedgerError BAD_NAME, BAD_REQUEST, BAD_FILTER
 */
export function filtersByTopic(
  options: CommonConsumerOptions,
  onError: (error: unknown) => void,
): Map<string, MessageFilter | null> {
  const { topics = [], subscriptions = [] } = options;
  const named = options.topic === undefined ? topics : [options.topic, ...topics];
  if (subscriptions.length > 0 && (options.filter !== undefined || options.sql !== undefined))
    throw new LedgerError(
      'BAD_REQUEST',
      'filter and sql cannot be combined with subscriptions: set them in each subscription',
    );
  const filterOf = ({ filter, sql }: Pick<CommonConsumerOptions, 'filter' | 'sql'>): MessageFilter | null => {
    const wanted = messageFilter(filter, sql);
    return wanted?.accepts ? { ...wanted, accepts: failingOpen(wanted.accepts, onError) } : wanted;
  };
  const common = filterOf(options);
  const filters = new Map(named.map((topic) => [nameOf(topic), common]));
  for (const subscription of subscriptions) filters.set(nameOf(subscription.topic), filterOf(subscription));
  if (filters.size > MAX_TOPICS)
    throw new LedgerError(
      'BAD_REQUEST',
      `a consumer can subscribe to at most ${MAX_TOPICS} topics, not ${filters.size}: use several consumer groups`,
    );
  if (filters.size === 0)
    throw new LedgerError('BAD_REQUEST', 'a consumer needs a topic: set topic, topics or subscriptions');
  for (const topic of filters.keys()) checkTopicName(topic);
  return filters;
}

/**
 * @throws LedgerError BAD_REQUEST if only some topics are typed, or one has two schemas: `data` would not have the
 * promised type
 */
export function typedTopicsOf({ topic, topics = [], subscriptions = [] }: CommonConsumerOptions): TypedTopics {
  const all: readonly (string | TypedTopic)[] = [
    ...(topic === undefined ? [] : [topic]),
    ...topics,
    ...subscriptions.map((each) => each.topic),
  ];
  if (all.every((each) => typeof each === 'string')) return null;
  const typed = new Map<string, TypedTopic>();
  for (const each of all) {
    if (typeof each === 'string')
      throw new LedgerError(
        'BAD_REQUEST',
        `typed topics cannot be combined with the name ${each}: define it, too, or use two consumers`,
      );
    if ((typed.get(each.name) ?? each) !== each)
      throw new LedgerError('BAD_REQUEST', `topic ${each.name} has two definitions; give one`);
    typed.set(each.name, each);
  }
  return typed;
}
