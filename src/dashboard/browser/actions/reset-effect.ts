import { h, type JSX } from 'preact';
import type { QueueMovePreview, ResetPreview } from '../../api/actions.ts';
import { formatCount, formatNumberOf } from '../../texts/format.ts';
import { Name } from '../elements.ts';
import { type Column, Table } from '../list.ts';

/** The brokers cannot say whether a group without members has pop consumers or none. */
export const POP_WARNING =
  'If this group reads with pop, it gets all messages after the new offset again, also those that it has acknowledged.';

const COLUMNS: readonly Column<QueueMovePreview>[] = [
  { id: 'queue', title: 'Queue', cell: ({ brokerName, queueId }) => h(Name, { text: `${brokerName}/${queueId}` }) },
  { id: 'from', title: 'Committed', isNumber: true, cell: ({ from }) => formatCount(from) },
  { id: 'to', title: 'New place', isNumber: true, cell: ({ to }) => formatCount(to) },
  { id: 'repeats', title: 'Repeated', isNumber: true, cell: ({ repeats }) => formatCount(repeats) },
  { id: 'skips', title: 'Skipped', isNumber: true, cell: ({ skips }) => formatCount(skips) },
];

/** What a move of offsets makes a group repeat or skip, in all and for each queue. */
export function Effect({ group, plan }: { readonly group: string; readonly plan: ResetPreview }): JSX.Element {
  const { queues, repeats, skips, members, failed } = plan;
  const parts = [
    skips > 0 ? `will never get ${formatNumberOf(skips, 'message')}` : '',
    repeats > 0 ? `will get ${formatNumberOf(repeats, 'message')} again` : '',
  ].filter((part) => part !== '');
  const effect = parts.length === 0 ? 'will neither skip nor repeat a message' : parts.join(' and ');
  return h(
    'div',
    { class: 'stack' },
    h(
      'p',
      null,
      h('strong', null, h(Name, { text: group }), ` ${effect}.`),
      members > 0
        ? ` Its ${members === 1 ? 'member continues' : `${formatCount(members)} members continue`} at the new place.`
        : ` It has no members now. ${POP_WARNING}`,
    ),
    failed.length === 0
      ? null
      : h('p', { class: 'warning' }, `Without ${failed.map(({ brokerName }) => brokerName).join(', ')}, which did not answer.`),
    h(Table<QueueMovePreview>, { caption: 'Queues', columns: COLUMNS, rows: queues, keyOf }),
  );
}

export function keyOf({ brokerName, queueId }: { readonly brokerName: string; readonly queueId: number }): string {
  return `${brokerName}/${queueId}`;
}
