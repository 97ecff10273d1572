import type { LimitOfKey } from '../../../client/admin/group-controls-types.ts';
import { OF_EACH_KEY, ownLimitOf } from '../../../client/admin/group-limits.ts';
import { text } from '../../../client/options/field.ts';
import { Shape } from '../../../client/options/shape.ts';
import { checkTopicName, checkUserGroupName } from '../../../protocol/names.ts';
import { controlsOf, listControls } from '../controls.ts';
import { duration } from '../fields.ts';
import { invalid, type Kind, needAll } from '../kind.ts';
import { needTopic } from '../needs.ts';

type Definition = LimitOfKey & { readonly group: string; readonly topic: string };

const SHAPE = new Shape<Definition>(
  'limits of one key',
  { group: text, topic: text, orderingKey: text, ...OF_EACH_KEY.fields, perMs: duration },
  { required: ['group', 'topic', 'orderingKey'], known: { rate: 'messages and perMs', key: 'orderingKey' } },
);

const hasAmounts = ({ messages, concurrency }: LimitOfKey): boolean => (messages ?? concurrency) !== undefined;

/** The pause of a key is no definition, and stays as it is. */
export const LIMITS_OF_KEYS: Kind<Definition> = {
  section: 'keyLimits',
  entry: {
    read(value) {
      const { group, topic, ...given } = SHAPE.read(value);
      checkUserGroupName(group);
      checkTopicName(topic);
      if (!hasAmounts(given)) throw invalid('give messages with perMs, or concurrency; 0 is no limit');
      return { group, topic, ...ownLimitOf(given) };
    },
  },
  nameOf: ({ group, topic, orderingKey }) =>
    `limit of key ${JSON.stringify(orderingKey)} in group ${group} on ${topic}`,
  async list(target) {
    const { controls } = await listControls(target);
    const shares = controls.flatMap(({ group, limits }) => limits.map((limit) => ({ group, ...limit })));
    const found = shares.flatMap(({ group, topic, keys = [] }) =>
      keys.filter(hasAmounts).map(({ isPaused: _, ...own }) => ({ group, topic, ...ownLimitOf(own) })),
    );

    // Each broker group that has a share of the group's limit must have the key's limit, too.
    const places = Map.groupBy(shares, ({ group, topic }) => `${group} ${topic}`);
    return [...Map.groupBy(found, this.nameOf).values()].map((all) => {
      const definition = all[0] as Definition;
      const isMissing = all.length !== places.get(`${definition.group} ${definition.topic}`)?.length;
      return { definition, isUneven: isMissing || new Set(all.map((each) => JSON.stringify(each))).size > 1 };
    });
  },
  async put({ group, topic, ...limit }, _existing, target) {
    await needTopic(topic, target);
    if (!(await target.outlook.isFair(group, topic)))
      throw invalid(`group ${group} is not fair on ${topic}: give it an entry in groupLimits with "fair": true`);
    return async () => void needAll(await controlsOf(target).limitKey(group, topic, limit));
  },
  remove({ definition: { group, topic, orderingKey } }, target) {
    return async () => {
      // The end of the group's fairness has removed it already.
      if (!(await target.outlook.isFair(group, topic))) return;
      needAll(await controlsOf(target).limitKey(group, topic, { orderingKey }));
    };
  },
};
