import { type ComponentChildren, h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { MessagePlace } from '../../api/actions.ts';
import type { MessageRow } from '../../api/messages.ts';
import { formatBytes, formatCount } from '../../texts/format.ts';
import { UNSEARCHED_LETTERS } from '../../texts/job-texts.ts';
import type { Query } from '../address.ts';
import { BODY_COLUMN } from '../body-start.ts';
import { Empty, Link, Name, NameLink, Time, TimeTitle } from '../elements.ts';
import { type Column, Table } from '../list.ts';
import type { ViewProps } from '../view.ts';
import { DelayedMessages } from './jobs.ts';
import { statesOf } from './message-groups.ts';

/** Consumer groups in a row of the list. The message’s own page has all. */
const SHOWN_GROUPS = 3;

const shownPlace = (row: MessageRow): MessagePlace => row.origin ?? row;

const COLUMNS: readonly Column<MessageRow>[] = [
  {
    id: 'storedMs',
    title: h(TimeTitle, { text: 'Stored' }),
    cell: (row) => h(Link, { path: ['message'], query: { ...placeOf(row) } }, h(Time, { ms: row.storedMs })),
  },
  { id: 'topic', title: 'Topic', cell: (row) => h(NameLink, { page: 'topics', name: shownPlace(row).topic }) },
  {
    id: 'queue',
    isMinor: true,
    title: 'Queue',
    cell: (row) => (row.dueMs === null ? h(Name, { text: `${row.brokerName}/${shownPlace(row).queueId}` }) : ''),
  },
  {
    id: 'dueMs',
    title: h(TimeTitle, { text: 'Delayed until' }),
    cell: ({ dueMs }) => (dueMs === null ? '' : h(Time, { ms: dueMs })),
    hasValue: ({ dueMs }) => dueMs !== null,
  },
  {
    id: 'offset',
    title: 'Offset',
    isNumber: true,
    isMinor: true,
    cell: (row) => (row.dueMs === null ? formatCount(shownPlace(row).offset) : ''),
  },
  { id: 'keys', title: 'Keys', cell: ({ keys }) => h(Name, { text: keys.join(', ') }) },
  {
    id: 'orderingKey',
    title: 'Ordering key',
    cell: ({ orderingKey }) => h(Name, { text: orderingKey ?? '' }),
    hasValue: ({ orderingKey }) => orderingKey !== null,
  },
  { id: 'tag', title: 'Tag', cell: ({ tag }) => h(Name, { text: tag ?? '' }), hasValue: ({ tag }) => tag !== null },
  {
    id: 'attempts',
    title: 'Failed attempts',
    isNumber: true,
    cell: ({ attempts }) => formatCount(attempts),
    hasValue: ({ attempts }) => attempts > 0,
  },
  BODY_COLUMN,
  { id: 'size', title: 'Size', isNumber: true, isMinor: true, cell: ({ size }) => formatBytes(size) },
  { id: 'consumers', title: 'Consumer groups', isText: true, cell: (row) => h(Consumers, { row }) },
];

/** The messages that the search form above has found. */
export function MessagesView({ answer, place }: ViewProps<'messages'>): JSX.Element {
  const { query } = place;
  const { topic, key = query['id'], queue, from, to, cursor } = query;
  const showsDelayed =
    topic !== undefined && !topic.startsWith('%') && (key ?? queue ?? from ?? to ?? cursor) === undefined;
  return h(
    'div',
    { class: 'stack' },
    query['queue'] === undefined
      ? null
      : h(
          'div',
          { class: 'strip' },
          h('span', null, 'Only queue ', h(Name, { text: query['queue'] })),
          h(Link, { path: ['messages'], query: { ...query, queue: null, cursor: null } }, 'All queues'),
        ),
    showsDelayed ? h(DelayedMessages, { topic, place }) : null,
    h('div', { class: 'panel' }, resultsOf(answer, query)),
  );
}

function resultsOf(
  { rows, searched, next, hasUnsearchedLetters }: ViewProps<'messages'>['answer'],
  query: Readonly<Record<string, string>>,
): ComponentChildren {
  const isAsked = (query['id'] ?? query['key'] ?? query['topic']) !== undefined;
  if (!isAsked) {
    return h(Empty, {
      title: 'Which message?',
      text: 'Enter a key, a dedupKey, or the id that the producer got. A topic alone shows its newest messages. Bodies are not searched.',
    });
  }
  if (rows.length === 0 && hasUnsearchedLetters)
    return h(Empty, { title: 'No such message found so far', text: UNSEARCHED_LETTERS });
  if (rows.length === 0) return h(Nothing, { query, searched });

  const isFirstPage = query['cursor'] === undefined;
  const pageLink = (cursor: string | null, label: string): JSX.Element =>
    h(Link, { path: ['messages'], query: { ...query, cursor } }, label);
  const newest = isFirstPage ? null : pageLink(null, 'Newest');
  const isComplete = searched.every(({ complete }) => complete);
  const end = isComplete ? 'These are the oldest.' : 'These are the oldest of the broker groups that answered.';
  const older = next === null ? end : pageLink(next, 'Older messages');
  const paging = isFirstPage && next === null ? null : h('div', { class: 'more' }, newest, older);
  return [h(MessageTable, { rows }), paging];
}

export function MessageTable({ rows }: { readonly rows: readonly MessageRow[] }): JSX.Element {
  const keyOf = ({ msgId, topic, brokerName, queueId, offset }: MessageRow): string =>
    `${msgId} ${topic} ${brokerName}/${queueId}/${offset}`;
  return h(Table<MessageRow>, { caption: 'Messages', columns: COLUMNS, rows, keyOf });
}

/** The query that names a message. A delayed message has no place in a queue yet, only its id. */
function placeOf({ dueMs, msgId, topic, brokerName, queueId, offset }: MessageRow): Query & Partial<MessagePlace> {
  return dueMs === null ? { topic, brokerName, queueId, offset } : { id: msgId };
}

function Nothing({
  query,
  searched,
}: {
  readonly query: Readonly<Record<string, string>>;
  readonly searched: ViewProps<'messages'>['answer']['searched'];
}): JSX.Element {
  const complete = searched.filter((group) => group.complete).map(({ brokerName }) => brokerName);
  const missing = searched.filter((group) => !group.complete).map(({ brokerName }) => brokerName);
  return h(
    Empty,
    {
      title: (query['id'] ?? query['key']) === undefined ? 'No message in the queues' : 'No such message found',
      text: `Searched completely: ${complete.join(', ') || 'no broker group'}.${missing.length > 0 ? ` Not searched: ${missing.join(', ')}.` : ''}`,
    },
    h('p', { class: 'secondary' }, whyNothing(query)),
    (query['id'] ?? query['key']) === undefined
      ? null
      : h(
          'p',
          { class: 'secondary' },
          'If send() reported a duplicate, its id was never stored: search for its dedupKey.',
        ),
  );
}

function whyNothing(query: Readonly<Record<string, string>>): string {
  if (query['key'] !== undefined) {
    return 'A key must be complete, with the same upper and lower case. A dedupKey finds its newest message. Retention may have deleted the message, or it was delayed and cancelled.';
  }
  if (query['topic'] !== undefined) return 'They are empty, or have no messages of this time.';
  return 'Retention may have deleted it, or it was delayed and cancelled.';
}

function Consumers({ row }: { readonly row: MessageRow }): JSX.Element {
  const states = statesOf(row.jobs ?? [], row.consumers);
  const rest = states.length - SHOWN_GROUPS;
  const restText = `${row.mayHaveMoreGroups ? 'at least ' : ''}${counted(rest, 'more group')}`;
  return h(
    'ul',
    { class: 'states' },
    states
      .slice(0, SHOWN_GROUPS)
      .map(({ group, state }) => h('li', { key: group }, h(NameLink, { page: 'groups', name: group }), ': ', state)),
    rest > 0 ? h('li', null, h(Link, { path: ['message'], query: { ...placeOf(row) } }, restText)) : null,
  );
}
