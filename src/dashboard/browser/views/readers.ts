import { h } from 'preact';
import type { TopicGroupRow } from '../../api/actions.ts';
import { formatCount, formatDuration } from '../../texts/format.ts';
import { NameLink } from '../elements.ts';
import type { Column } from '../list.ts';

/** Columns for the consumer groups that read a topic. */
export const READERS: readonly Column<TopicGroupRow>[] = [
  { id: 'group', title: 'Consumer group', cell: ({ group }) => h(NameLink, { page: 'groups', name: group }) },
  { id: 'lag', title: 'Lag', isNumber: true, cell: ({ lag }) => formatCount(lag) },
  {
    id: 'oldestMs',
    title: 'Oldest message',
    isNumber: true,
    cell: ({ lag, oldestMs }) => (lag === 0 ? '' : formatDuration(oldestMs)),
  },
  { id: 'members', title: 'Members', isNumber: true, cell: ({ members }) => formatCount(members) },
];
