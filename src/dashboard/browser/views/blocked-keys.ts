import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { BlockedKeyRow, GroupBlockedKeys } from '../../api/groups.ts';
import { formatCount, UNKNOWN } from '../../texts/format.ts';
import { Link, Name, Panel } from '../elements.ts';
import { type Column, Table } from '../list.ts';

const placeOf = ({ topic, brokerName, queueId, offset }: BlockedKeyRow): string =>
  `${topic} ${brokerName}/${queueId} at ${offset}`;

const COLUMNS: readonly Column<BlockedKeyRow>[] = [
  { id: 'key', title: 'Ordering key', cell: ({ key }) => (key === null ? UNKNOWN : h(Name, { text: key })) },
  { id: 'message', title: 'First job', cell: (row) => h(FirstMessage, { row }) },
  { id: 'attempts', title: 'Attempts', isNumber: true, cell: ({ attempts }) => formatCount(attempts) },
  { id: 'behind', title: 'Jobs behind it', isNumber: true, cell: ({ behind }) => formatCount(behind) },
];

function FirstMessage({ row }: { readonly row: BlockedKeyRow }): JSX.Element {
  const { topic, brokerName, queueId, offset } = row;
  return h(Link, { path: ['job'], query: { topic, brokerName, queueId, offset } }, h(Name, { text: placeOf(row) }));
}

export function BlockedKeys({ blocked: { keys, longest } }: { readonly blocked: GroupBlockedKeys }): JSX.Element {
  return h(
    Panel,
    { title: 'Blocked keys' },
    h(
      'div',
      null,
      h(Table<BlockedKeyRow>, { caption: 'Blocked keys', columns: COLUMNS, rows: longest, keyOf: placeOf }),
      longest.length < keys
        ? h('div', { class: 'more' }, `The longest ${longest.length} of ${counted(keys, 'key')}`)
        : null,
    ),
  );
}
