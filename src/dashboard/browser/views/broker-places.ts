import { h, type JSX } from 'preact';
import type { BrokerPlace } from '../../api/common.ts';
import { Name } from '../elements.ts';
import type { Column } from '../list.ts';

interface Placed {
  readonly brokerGroups: readonly BrokerPlace[];
}

/** A row of a list names this many broker groups, preferably closed ones, and counts the others. */
const MAX_IN_ROW = 3;

export function BrokerBadge({ brokerName, isClosed }: BrokerPlace): JSX.Element {
  const name = h(Name, { text: brokerName });
  return isClosed
    ? h(
        'span',
        { class: 'badge closed', title: 'This broker group refuses sends to these queues, and still delivers' },
        name,
        ' closed',
      )
    : h('span', { class: 'badge', title: 'Broker group' }, name);
}

function InRow({ brokerGroups }: Placed): JSX.Element {
  const others = brokerGroups.toSorted((a, b) => Number(b.isClosed) - Number(a.isClosed)).slice(MAX_IN_ROW);
  const shown = brokerGroups.filter((place) => !others.includes(place));
  return h(
    'span',
    { class: 'places' },
    shown.map((place) => h(BrokerBadge, place)),
    others.length > 0 &&
      h('span', { title: others.map(({ brokerName }) => brokerName).join(', ') }, `+${others.length}`),
  );
}

export const BROKER_GROUPS: Column<Placed> = {
  id: 'brokerGroups',
  title: 'Broker group',
  sorts: false,
  cell: (row) => h(InRow, row),
};

/** For the title of a page. */
export function BrokerPlaces({ brokerGroups }: Placed): JSX.Element | null {
  if (brokerGroups.length === 0) return null;
  const badges = brokerGroups.map((place) => h(BrokerBadge, place));
  return h('span', { class: 'places' }, badges.length === 1 ? 'in broker group' : 'in broker groups', badges);
}
