import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { PriorityRow } from '../../api/topics.ts';
import { formatAtLeast, formatDuration } from '../../texts/format.ts';
import { NameLink, Panel } from '../elements.ts';
import { type Column, Table } from '../list.ts';

const columnsOf = (isPartial?: boolean): readonly Column<PriorityRow>[] => [
  { id: 'group', title: 'Consumer group', cell: ({ group }) => h(NameLink, { page: 'groups', name: group }) },
  { id: 'priority', title: 'Priority', isNumber: true, cell: ({ priority }) => String(priority) },
  { id: 'lag', title: 'Lag', isNumber: true, cell: ({ lag }) => formatAtLeast(lag, isPartial) },
  {
    id: 'oldestMs',
    title: 'Oldest message',
    isNumber: true,
    cell: ({ lag, oldestMs }) => (lag === 0 ? '' : formatDuration(oldestMs)),
  },
];

interface PriorityProps {
  readonly rows: readonly PriorityRow[];
  /** Of the topic. The rows may have only some of them. */
  readonly groupCount: number;
  readonly isPartial: boolean | undefined;
}

/** Shows whether low priorities starve. */
export function PriorityBacklog({ rows, groupCount, isPartial }: PriorityProps): JSX.Element | null {
  if (rows.length === 0) return null;
  const title = 'Backlog by priority';
  const shown = new Set(rows.map(({ group }) => group)).size;
  return h(
    Panel,
    { title },
    h(Table<PriorityRow>, {
      caption: title,
      columns: columnsOf(isPartial),
      rows,
      keyOf: ({ group, priority }) => `${priority} ${group}`,
    }),
    shown < groupCount && h('div', { class: 'more' }, `Only the ${counted(shown, 'group')} with the largest lag`),
  );
}
