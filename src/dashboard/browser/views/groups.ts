import { h, type JSX } from 'preact';
import type { Trend } from '../../api/common.ts';
import type { ListedGroup } from '../../api/groups.ts';
import { formatAtLeast, formatDuration, UNKNOWN } from '../../texts/format.ts';
import { Head, Link, NameLink, NoneVisible, Status } from '../elements.ts';
import { type Column, Filter, List } from '../list.ts';
import type { ViewProps } from '../view.ts';
import { Health } from './queues.ts';

const columnsOf = (isPartial: boolean): readonly Column<ListedGroup>[] => [
  { id: 'group', title: 'Group', cell: ({ group }) => h(NameLink, { page: 'groups', name: group }) },
  {
    id: 'rank',
    title: 'Health',
    isText: true,
    cell: ({ health }) => (health === undefined ? UNKNOWN : h(Health, { queue: health, isPartial })),
    hasValue: ({ health }) => health !== undefined,
  },
  {
    id: 'lag',
    title: 'Lag',
    isNumber: true,
    cell: ({ lag, isBroadcasting }) => (isBroadcasting && lag === 0 ? UNKNOWN : formatAtLeast(lag, isPartial)),
  },
  {
    id: 'retrying',
    title: 'Retrying',
    isNumber: true,
    sorts: false,
    cell: ({ retrying }) => (retrying === undefined ? '' : formatAtLeast(retrying, isPartial)),
    hasValue: ({ retrying }) => retrying !== undefined,
  },
  {
    id: 'oldestMs',
    title: 'Oldest message',
    isNumber: true,
    cell: ({ lag, oldestMs }) => (lag === 0 ? '' : formatDuration(oldestMs)),
  },
  { id: 'trend', title: 'Trend', cell: ({ lag, trend }) => (lag === 0 ? '' : h(TrendText, { trend })) },
  {
    id: 'members',
    title: 'Members',
    isNumber: true,
    cell: ({ members, lag }) =>
      members === 0 && lag > 0 && !isPartial
        ? h(Status, { severity: 'warning' }, 'none')
        : formatAtLeast(members, isPartial),
  },
  {
    id: 'deadLetters',
    title: 'Dead letters',
    isNumber: true,
    cell: ({ group, deadLetters }) =>
      deadLetters === null || deadLetters === 0
        ? formatAtLeast(deadLetters, isPartial)
        : h(Link, { path: ['dead-letters', group] }, formatAtLeast(deadLetters, isPartial)),
  },
];

export function GroupsView({ answer, place }: ViewProps<'groups'>): JSX.Element {
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      { title: 'Consumer groups' },
      answer.total === 0 ? undefined : h(Filter, { place, label: 'Filter by name' }),
    ),
    h(
      'div',
      { class: 'panel' },
      h(List<ListedGroup>, {
        caption: 'Consumer groups',
        columns: columnsOf(answer.failed.length > 0),
        list: answer,
        keyOf: ({ group }) => group,
        empty: h(NoneVisible, {
          answer,
          rows: 'consumer groups',
          needs: 'a permission on them, such as Get',
          title: 'No consumer group has joined yet',
          text: 'A group exists as soon as its first consumer starts. This command starts one and prints its messages:',
          command: 'ledgermq consume orders --group billing --from first',
        }),
      }),
    ),
  );
}

const TRENDS = {
  rising: ['warning', '↗ rising'],
  falling: ['good', '↘ falling'],
  steady: ['secondary', '→ steady'],
} as const;

export function TrendText({ trend }: { readonly trend: Trend | null }): JSX.Element {
  if (trend === null) return h('span', null, UNKNOWN);
  const [kind, text] = TRENDS[trend];
  return h('span', { class: `trend ${kind}` }, text);
}
