import { h, type JSX } from 'preact';
import type { TopicGroupRow } from '../../api/actions.ts';
import type { PageBase } from '../../api/common.ts';
import { formatAtLeast, formatDuration } from '../../texts/format.ts';
import { NameLink, NoneVisible } from '../elements.ts';
import type { Column } from '../list.ts';

interface NoReadersProps {
  readonly answer: PageBase;
  readonly text?: string;
  readonly command?: string;
}

export function NoReaders(props: NoReadersProps): JSX.Element {
  return h(NoneVisible, {
    ...props,
    title: 'No consumer group reads this topic',
    rows: 'consumer groups that read this topic',
    needs: 'a permission on them, such as Get',
  });
}

/** Columns for the consumer groups that read a topic. */
export const readerColumns = (isPartial = false): readonly Column<TopicGroupRow>[] => [
  { id: 'group', title: 'Consumer group', cell: ({ group }) => h(NameLink, { page: 'groups', name: group }) },
  { id: 'lag', title: 'Lag', isNumber: true, cell: ({ lag }) => formatAtLeast(lag, isPartial) },
  {
    id: 'oldestMs',
    title: 'Oldest message',
    isNumber: true,
    cell: ({ lag, oldestMs }) => (lag === 0 ? '' : formatDuration(oldestMs)),
  },
  { id: 'members', title: 'Members', isNumber: true, cell: ({ members }) => formatAtLeast(members, isPartial) },
];
