import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { GroupPops, PopConsumerRow } from '../../api/groups.ts';
import { formatCount, formatDuration } from '../../texts/format.ts';
import { Empty, Name, NameLink, Panel, Status } from '../elements.ts';
import { type Column, Table } from '../list.ts';

const KINDS: Readonly<Record<PopConsumerRow['kind'], string>> = {
  handler: 'handler',
  manual: 'pop()',
  push: 'gRPC push',
  simple: 'gRPC simple',
};

const CONSUMERS: readonly Column<PopConsumerRow>[] = [
  { id: 'consumer', title: 'Worker', cell: ({ consumer }) => h(Name, { text: consumer }) },
  { id: 'kind', title: 'Kind', isMinor: true, cell: ({ kind, isHttp }) => (isHttp ? 'HTTP' : KINDS[kind]) },
  { id: 'address', title: 'Address', cell: ({ address }) => h(Name, { text: address }) },
  { id: 'inProgress', title: 'Running', isNumber: true, cell: ({ inProgress }) => formatCount(inProgress) },
  { id: 'acknowledged', title: 'Finished', isNumber: true, cell: ({ acknowledged }) => formatCount(acknowledged) },
  {
    id: 'expired',
    title: 'Timed out',
    isNumber: true,
    cell: ({ expired }) => (expired === 0 ? '0' : h(Status, { severity: 'warning' }, formatCount(expired))),
  },
  { id: 'idleMs', title: 'Last asked', isNumber: true, cell: ({ idleMs }) => `${formatDuration(idleMs)} ago` },
  {
    id: 'topics',
    title: 'Topics',
    cell: ({ topics }) => topics.map((topic, at) => [at > 0 ? ', ' : '', h(NameLink, { page: 'topics', name: topic })]),
  },
];

export function PopConsumers({
  pop: { consumers, consumerCount },
  isPartial,
}: {
  readonly pop: GroupPops;
  readonly isPartial: boolean;
}): JSX.Element {
  return h(
    Panel,
    { title: 'Workers' },
    consumers.length === 0
      ? h(Empty, {
          title: isPartial ? 'The workers are not known' : 'No worker is connected',
          text: 'Are the workers running, and can they reach the brokers?',
        })
      : h(
          'div',
          null,
          h(Table<PopConsumerRow>, {
            caption: 'Workers',
            columns: CONSUMERS,
            rows: consumers,
            keyOf: ({ consumer }) => consumer,
          }),
          consumers.length < consumerCount
            ? h('div', { class: 'more' }, `${consumers.length} of ${counted(consumerCount, 'worker')}`)
            : null,
        ),
  );
}
