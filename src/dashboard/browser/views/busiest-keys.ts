import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted } from '../../../base/counted.ts';
import type { BusyKey } from '../../../client/admin/group-controls-types.ts';
import type { TopicKeys } from '../../api/groups.ts';
import { formatCount, formatDuration } from '../../texts/format.ts';
import { keyText, waitReasonOf } from '../../texts/key-texts.ts';
import { Link, Name, Panel } from '../elements.ts';
import { type Column, Table } from '../list.ts';
import type { ViewProps } from '../view.ts';
import { KeyButton } from './group-controls.ts';

const FOLDED_ROWS = 5;

const COLUMNS: readonly Column<BusyKey>[] = [
  { id: 'waiting', title: 'Waiting', isNumber: true, cell: ({ waiting }) => formatCount(waiting) },
  { id: 'inProgress', title: 'In progress', isNumber: true, cell: ({ inProgress }) => formatCount(inProgress) },
  { id: 'retrying', title: 'Retrying', isNumber: true, cell: ({ retrying }) => formatCount(retrying) },
  { id: 'oldest', title: 'Oldest job', isNumber: true, cell: ({ oldestAgeMs }) => formatDuration(oldestAgeMs) },
  { id: 'heldBy', title: 'Held by', cell: (key) => waitReasonOf(key)?.name ?? 'nothing' },
];

/** A key links to its oldest job. */
function KeyName({ topic, row }: { readonly topic: string; readonly row: BusyKey }): JSX.Element {
  const { key, brokerName, queueId, offset } = row;
  const name = h(Name, { text: keyText(row) });
  return key === null ? name : h(Link, { path: ['message'], query: { topic, brokerName, queueId, offset } }, name);
}

/** The keys with the most unfinished jobs, on a topic on which the group is fair. */
export function BusiestKeys({
  topic,
  keys,
  keyCount,
  unread,
  view,
}: TopicKeys & { readonly view: ViewProps<'group'> }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const rows = isOpen ? keys : keys.slice(0, FOLDED_ROWS);
  const columns: readonly Column<BusyKey>[] = [
    { id: 'key', title: 'Key', cell: (row) => h(KeyName, { topic, row }) },
    ...COLUMNS,
    {
      id: 'actions',
      title: 'Actions',
      cell: ({ key }) => (key ? h(KeyButton, { ...view, topic, orderingKey: key }) : null),
    },
  ];
  const keyOf = ({ brokerName, queueId, offset, key }: BusyKey): string => `${brokerName}/${queueId} ${key ?? offset}`;
  const button = { type: 'button', class: 'small', onClick: () => setOpen(!isOpen) } as const;
  return h(
    Panel,
    { title: 'Busiest keys' },
    rows.length === 0 ? null : h(Table<BusyKey>, { caption: `Busiest keys in ${topic}`, columns, rows, keyOf }),
    h(
      'div',
      { class: 'more' },
      h(
        'span',
        null,
        `${formatCount(rows.length)} of ${counted(keyCount, 'key')} in `,
        h(Name, { text: topic }),
        unread === 0 ? null : `. Jobs whose keys are not read yet: ${formatCount(unread)}`,
      ),
      keys.length > FOLDED_ROWS ? h('button', button, isOpen ? 'Show fewer' : `Show ${keys.length}`) : null,
    ),
  );
}
