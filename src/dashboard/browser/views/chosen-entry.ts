import { h, type JSX } from 'preact';
import { kindText } from '../../texts/job-texts.ts';
import type { PageAddress } from '../address.ts';
import { Name } from '../elements.ts';
import { changeQuery } from '../navigation.ts';

const TITLES = { errorKind: 'Only', worker: 'Worker' } as const;

interface EntryProps {
  readonly place: PageAddress;
  readonly name: keyof typeof TITLES;
}

/** Shows and clears a filter that has no field. The entry that has set it may have left its ranking since. */
export function ChosenEntry({ place, name }: EntryProps): JSX.Element | null {
  const value = place.query[name];
  if (value === undefined) return null;
  return h(
    'button',
    {
      type: 'button',
      class: 'chosen',
      title: `Clear the filter “${kindText(value)}”`,
      onClick: () => changeQuery({ [name]: null, cursor: null }),
    },
    h('span', null, `${TITLES[name]}: `, h(Name, { text: kindText(value) })),
    h('span', { 'aria-hidden': true }, '×'),
  );
}
