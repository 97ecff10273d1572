import { GROUP_SETTINGS } from '../../../client/admin/group-controls.ts';
import { list, text } from '../../../client/options/field.ts';
import { Shape } from '../../../client/options/shape.ts';
import { checkUserGroupName } from '../../../protocol/names.ts';
import type { GroupSettings } from '../../../protocol/operations/group-controls.ts';
import { controlsOf, listControls } from '../controls.ts';
import { duration } from '../fields.ts';
import { acrossGroups, invalid, type Kind, needAll } from '../kind.ts';

type Definition = GroupSettings & { readonly group: string };

const SHAPE = new Shape<Definition>(
  'group settings',
  { group: text, ...GROUP_SETTINGS.fields, retryDelaysMs: list(duration, 'delays') },
  { required: ['group'], known: { name: 'group' } },
);

export const SETTINGS_OF_GROUPS: Kind<Definition> = {
  section: 'groupSettings',
  entry: {
    read(value) {
      const { group, ...settings } = SHAPE.read(value);
      checkUserGroupName(group);
      if (Object.keys(settings).length === 0)
        throw invalid('it has no setting; leave it out, and --prune removes those of the group');
      return { group, ...GROUP_SETTINGS.read(settings) };
    },
  },
  nameOf: ({ group }) => `settings of group ${group}`,
  async list(target) {
    const { controls, outcome } = await listControls(target);
    const set = controls.filter(({ settings }) => Object.keys(settings).length > 0);
    return acrossGroups(
      set.map(({ group, settings }) => ({ group, ...settings })),
      outcome,
      this.nameOf,
    );
  },
  put({ group, ...settings }, _existing, target) {
    return async () => void needAll(await controlsOf(target).setSettings(group, settings));
  },
  remove({ definition }, target) {
    return async () => void needAll(await controlsOf(target).setSettings(definition.group, {}));
  },
};
