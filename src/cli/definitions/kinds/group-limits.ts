import type { GroupLimit, KeyLimit } from '../../../client/admin/group-controls-types.ts';
import {
  GROUP_LIMIT,
  groupLimitOf,
  KEY_LIMIT,
  limitsNothing,
  storedLimitOf,
} from '../../../client/admin/group-limits.ts';
import { text } from '../../../client/options/field.ts';
import { Shape } from '../../../client/options/shape.ts';
import { checkTopicName, checkUserGroupName } from '../../../protocol/names.ts';
import { controlsOf, listControls } from '../controls.ts';
import { duration } from '../fields.ts';
import { changedFields, type Existing, invalid, type Kind, needAll } from '../kind.ts';
import { needNoMembers, needTopic } from '../needs.ts';

type Definition = GroupLimit & { readonly group: string; readonly topic: string };

interface ExistingLimit extends Existing<Definition> {
  /** Its fairness is from `group fair`, and outlasts a definition that does not name fairness. */
  readonly keepsFairness: boolean;
  /** Single keys have their own limit or pause. */
  readonly hasKeys: boolean;
}

const KNOWN = { rate: 'messages and perMs' };
const PER_KEY = new Shape<KeyLimit>(KEY_LIMIT.name, { ...KEY_LIMIT.fields, perMs: duration }, { known: KNOWN });
const SHAPE = new Shape<Definition>(
  'group limits',
  { group: text, topic: text, ...GROUP_LIMIT.fields, perMs: duration, perKey: PER_KEY },
  { required: ['group', 'topic'], known: { ...KNOWN, name: 'group' } },
);

export const LIMITS_OF_GROUPS: Kind<Definition, ExistingLimit> = {
  section: 'groupLimits',
  entry: {
    read(value) {
      const { group, topic, ...given } = SHAPE.read(value);
      checkUserGroupName(group);
      checkTopicName(topic);
      const stored = storedLimitOf(given);
      if (limitsNothing(stored)) throw invalid('give messages with perMs, concurrency, fair or perKey');
      return { group, topic, ...groupLimitOf(stored), ...(given.fair === false && { fair: false }) };
    },
  },
  nameOf: ({ group, topic }) => `limit of group ${group} on ${topic}`,
  async list(target) {
    const { controls } = await listControls(target);
    const shares = controls.flatMap(({ group, limits }) =>
      limits.map(({ inProgress: _, reached: __, keys, ...limit }) => ({
        group,
        ...limit,
        hasKeys: keys !== undefined,
      })),
    );
    const topics = [...new Set(shares.map(({ topic }) => topic))];
    const described = topics.length === 0 ? [] : await target.session.topics().describe(topics);
    // Each broker group that has the topic enforces a share.
    return [...Map.groupBy(shares, this.nameOf).values()].map((all) => {
      const { keepsFairness = false, hasKeys, ...definition } = all[0] as (typeof all)[number];
      const places = described.filter(({ topic }) => topic === definition.topic).length;
      const isUneven =
        all.length < places || new Set(all.map(({ hasKeys: _, ...each }) => JSON.stringify(each))).size > 1;
      const isKept = keepsFairness && (definition.messages ?? definition.concurrency) === undefined;
      return { definition, isUneven, isKept, keepsFairness, hasKeys };
    });
  },
  differences(wanted, { definition, keepsFairness }) {
    const { fair = false, perKey: _, ...amounts } = definition;
    if (wanted.fair === undefined) return changedFields(wanted, keepsFairness ? amounts : definition);
    return changedFields(wanted, { ...definition, fair });
  },
  async put({ group, topic, ...limit }, existing, target) {
    const brokerNames = (await needTopic(topic, target))?.brokerNames ?? [];
    const { concurrency = brokerNames.length } = limit;
    if (concurrency < brokerNames.length)
      throw invalid(
        `each broker group of the topic needs a share, so concurrency must be at least ${brokerNames.length}, not ${concurrency}`,
      );
    await needNoMembers(group, brokerNames, target);
    target.outlook.expectFairness(group, topic, limit.fair ?? existing?.keepsFairness === true);

    return async () => {
      const controls = controlsOf(target);
      // While single keys have their own limits, only fair() may change the common one.
      if (existing?.hasKeys === true && limit.fair === true)
        needAll(await controls.fair(group, topic, { messages: 0, concurrency: 0, ...limit.perKey }));
      needAll(await controls.limit(group, topic, limit));
    };
  },
  remove({ definition: { group, topic } }, target) {
    return async () => void needAll(await controlsOf(target).removeLimit(group, topic));
  },
};
