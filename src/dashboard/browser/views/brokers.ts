import { h, type JSX } from 'preact';
import type { ReplicaRow } from '../../api/brokers.ts';
import { formatBytes, formatCount, formatDuration, shellWord, UNKNOWN } from '../../texts/format.ts';
import { TransferDialog } from '../actions/transfer.ts';
import { Disk, Empty, Head, Name, type Severity, Status } from '../elements.ts';
import { type Column, Filter, List } from '../list.ts';
import { ActionButton, type ViewProps } from '../view.ts';

function severityOf({ healthy, role, diskFull }: ReplicaRow): Severity {
  if (healthy) return 'good';
  return role === 'down' || diskFull ? 'bad' : 'warning';
}

const COLUMNS: readonly Column<ReplicaRow>[] = [
  {
    id: 'brokerName',
    title: 'Replica',
    cell: ({ brokerName, replicaId }) => h(Name, { text: `${brokerName}-${replicaId}` }),
  },
  { id: 'role', title: 'Role', cell: ({ role }) => (role === 'leader' ? h('strong', null, role) : role) },
  {
    id: 'healthy',
    title: 'State',
    isText: true,
    cell: (row) => h(Status, { severity: severityOf(row) }, h('span', { class: 'wraps' }, row.fault ?? 'healthy')),
  },
  {
    id: 'behind',
    title: h('span', { class: 'wraps' }, 'Entries behind'),
    isNumber: true,
    cell: ({ behind }) => formatCount(behind),
  },
  {
    id: 'silentMs',
    title: h('span', { class: 'wraps' }, 'Last contact'),
    isNumber: true,
    cell: ({ role, silentMs }) => (role === 'leader' ? '' : silentText(silentMs)),
  },
  {
    id: 'diskUsed',
    title: 'Disk',
    isNumber: true,
    cell: (row) => h(Disk, row),
    hasValue: ({ diskUsed }) => diskUsed !== null,
  },
  {
    id: 'logDiskBytes',
    isMinor: true,
    title: h('span', { class: 'wraps' }, 'Log on disk'),
    isNumber: true,
    cell: ({ logBytes, logDiskBytes }) =>
      h(
        'div',
        null,
        h('div', null, formatBytes(logDiskBytes)),
        logBytes === null ? null : h('small', null, `${formatBytes(logBytes)} long`),
      ),
    hasValue: ({ logDiskBytes }) => logDiskBytes !== null,
  },
  {
    id: 'bytesPerS',
    title: 'Written/s',
    isMinor: true,
    isNumber: true,
    cell: ({ bytesPerS }) => formatBytes(bytesPerS),
  },
  {
    id: 'featureLevel',
    isMinor: true,
    title: h('span', { class: 'wraps' }, 'Feature level'),
    isNumber: true,
    cell: ({ featureLevel }) => formatCount(featureLevel),
  },
  { id: 'address', title: 'Address', cell: ({ address }) => (address === '' ? UNKNOWN : h(Name, { text: address })) },
];

/** Followers answer many times in a second: their exact silence says nothing. */
function silentText(silentMs: number | null): string {
  if (silentMs === null) return UNKNOWN;
  return silentMs < 1_000 ? 'just now' : `${formatDuration(silentMs)} ago`;
}

export function BrokersView({ answer, place, refresh, notify }: ViewProps<'brokers'>): JSX.Element {
  const lead: Column<ReplicaRow> = {
    id: 'lead',
    title: h('span', { class: 'hidden' }, 'Action'),
    sorts: false,
    cell: (replica) =>
      replica.role === 'leader' || !replica.canLead
        ? ''
        : h(ActionButton, {
            label: 'Make leader…',
            action: 'transferLeadership',
            answer,
            isSmall: true,
            command: `ledgermq raft transfer --group ${shellWord(replica.brokerName)} --to ${replica.replicaId}`,
            dialog: (onClose) => h(TransferDialog, { replica, onClose, refresh, notify }),
          }),
  };
  return h(
    'div',
    { class: 'stack' },
    h(Head, { title: 'Brokers' }, h(Filter, { place, label: 'Filter by group or address' })),
    h(
      'div',
      { class: 'panel' },
      h(List<ReplicaRow>, {
        caption: 'Replicas',
        columns: [...COLUMNS, lead],
        list: answer,
        keyOf: ({ brokerName, replicaId }) => `${brokerName}/${replicaId}`,
        empty: h(Empty, {
          title: 'No replica answers',
          text: 'Are the brokers running?',
          command: 'ledgermq cluster status',
        }),
      }),
    ),
  );
}
