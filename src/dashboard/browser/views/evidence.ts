import { Fragment, h, type JSX } from 'preact';
import type { Evidence } from '../../api/common.ts';
import { formatCount, formatDuration } from '../../texts/format.ts';
import { Name, NameLink, Panel, Sentence } from '../elements.ts';
import { type Column, Table } from '../list.ts';

type Refused = Evidence['refusals'][number];
type HandlerError = Evidence['handlerErrors'][number];

const named = (page: string, name: string): JSX.Element | null => (name === '' ? null : h(NameLink, { page, name }));

const SUBJECTS: readonly Column<Refused | HandlerError>[] = [
  { id: 'topic', title: 'Topic', cell: ({ topic }) => named('topics', topic), hasValue: ({ topic }) => topic !== '' },
  { id: 'group', title: 'Group', cell: ({ group }) => named('groups', group), hasValue: ({ group }) => group !== '' },
  {
    id: 'client',
    title: 'Client',
    cell: ({ client }) => h(Name, { text: client }),
    hasValue: ({ client }) => client !== '',
  },
];
const LAST: Column<Refused | HandlerError> = {
  id: 'agoMs',
  title: 'Last',
  isNumber: true,
  cell: ({ agoMs }) => `${formatDuration(agoMs)} ago`,
};

const REFUSALS: readonly Column<Refused>[] = [
  { id: 'code', title: 'Error', cell: ({ code }) => code },
  { id: 'operation', title: 'Request', cell: ({ operation }) => (operation === 'hello' ? 'connection' : operation) },
  ...SUBJECTS,
  { id: 'user', title: 'User', cell: ({ user }) => h(Name, { text: user }), hasValue: ({ user }) => user !== '' },
  { id: 'count', title: 'Times', isNumber: true, cell: ({ count }) => formatCount(count) },
  LAST,
  { id: 'detail', title: 'Reason', isText: true, cell: ({ detail }) => h(Sentence, { text: detail }) },
];

const HANDLER_ERRORS: readonly Column<HandlerError>[] = [
  ...SUBJECTS,
  LAST,
  {
    id: 'reason',
    title: 'Error',
    isText: true,
    cell: ({ reason }) => h(Name, { text: reason }),
    hasValue: ({ reason }) => reason !== '',
  },
];

export function EvidencePanels({ refusals, handlerErrors }: Evidence): JSX.Element {
  return h(
    Fragment,
    null,
    panelOf('Latest refusals', REFUSALS, refusals, ({ code, topic, group, user, operation }) =>
      [code, topic, group, user, operation].join(),
    ),
    panelOf('Latest errors of handlers', HANDLER_ERRORS, handlerErrors, ({ group, topic }) => `${group} ${topic}`),
  );
}

function panelOf<T>(
  title: string,
  columns: readonly Column<T>[],
  rows: readonly T[],
  keyOf: (row: T) => string,
): JSX.Element | null {
  return rows.length === 0 ? null : h(Panel, { title }, h(Table<T>, { caption: title, columns, rows, keyOf }));
}
