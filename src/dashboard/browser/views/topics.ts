import { h, type JSX } from 'preact';
import type { TopicRow } from '../../api/topics.ts';
import { formatAtLeast, formatRate } from '../../texts/format.ts';
import { CreateTopicDialog } from '../actions/topic.ts';
import { Head, NameLink, NoneVisible } from '../elements.ts';
import { type Column, Filter, List } from '../list.ts';
import { changeQuery } from '../navigation.ts';
import { ActionButton, type ViewProps } from '../view.ts';
import { BROKER_GROUPS } from './broker-places.ts';

const PERMISSIONS: Readonly<Record<string, string>> = {
  rw: 'read, write',
  r: 'read only',
  w: 'write only',
  '–': 'none',
};

const COLUMNS: readonly Column<TopicRow>[] = [
  { id: 'topic', title: 'Topic', cell: ({ topic }) => h(NameLink, { page: 'topics', name: topic }) },
  {
    id: 'messagesPerS',
    title: 'Messages/s',
    isNumber: true,
    cell: ({ messagesPerS, isPartial }) => formatRate(isPartial ? null : messagesPerS),
  },
  {
    id: 'messages',
    title: 'Stored',
    isNumber: true,
    cell: ({ messages, isPartial }) => formatAtLeast(messages, isPartial),
  },
  {
    id: 'groups',
    title: 'Groups',
    isNumber: true,
    cell: ({ groups, isPartial, mayHaveMoreGroups }) => formatAtLeast(groups, isPartial ?? mayHaveMoreGroups),
  },
  {
    id: 'largestLag',
    title: 'Largest lag',
    isNumber: true,
    cell: ({ largestLag, isPartial }) => formatAtLeast(largestLag, isPartial),
  },
  {
    id: 'queues',
    title: 'Queues',
    isMinor: true,
    isNumber: true,
    cell: ({ queues, isPartial }) => formatAtLeast(queues, isPartial),
  },
  BROKER_GROUPS,
  { id: 'permission', title: 'Permission', isMinor: true, cell: ({ permission }) => permissionText(permission) },
];

export function TopicsView({ answer, place, refresh, notify }: ViewProps<'topics'>): JSX.Element {
  const showsSystem = place.query['system'] === 'true';
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      { title: 'Topics' },
      h(
        'label',
        { class: 'check' },
        h('input', {
          type: 'checkbox',
          checked: showsSystem,
          onChange: () => changeQuery({ system: showsSystem ? null : 'true', page: null }),
        }),
        'System topics',
      ),
      answer.total === 0 ? null : h(Filter, { place, label: 'Filter by name or broker group' }),
      h(ActionButton, {
        label: 'Create topic…',
        action: 'createTopic',
        answer,
        command: 'ledgermq topic create orders --queues 8',
        dialog: (onClose) => h(CreateTopicDialog, { onClose, refresh, notify }),
      }),
    ),
    h(
      'div',
      { class: 'panel' },
      h(List<TopicRow>, {
        caption: 'Topics',
        columns: COLUMNS,
        list: answer,
        keyOf: ({ topic }) => topic,
        empty: h(NoneVisible, {
          answer,
          rows: 'topics',
          needs: 'a permission on them, such as Get',
          title: 'There is no topic yet',
          text: 'Producers need a topic to send to. Create one here, or with this command:',
          command: 'ledgermq topic create orders --queues 8',
        }),
      }),
    ),
  );
}

export function permissionText(permission: string): string {
  return PERMISSIONS[permission] ?? permission;
}
