import { h, type JSX } from 'preact';
import { UNSEARCHED_LETTERS } from '../../texts/job-texts.ts';
import { missedText } from '../../texts/missed-texts.ts';
import type { PageAddress } from '../address.ts';
import { Failed } from '../dialog.ts';
import { emptyTitle, Head, Link, Name, NameLink, Panel } from '../elements.ts';
import { useFeed } from '../feed.ts';
import { type Column, Table } from '../list.ts';
import type { ViewProps } from '../view.ts';
import { MessageTable } from './messages.ts';

const REFRESH_MS = 30_000;

type Hit = ViewProps<'search'>['answer']['hits'][number];
const COLUMNS: readonly Column<Hit>[] = [
  {
    id: 'name',
    title: 'Name',
    cell: ({ kind, name }) => h(NameLink, { page: kind === 'group' ? 'groups' : 'topics', name }),
  },
  { id: 'kind', title: 'Kind', cell: ({ kind }) => (kind === 'group' ? 'consumer group' : 'topic') },
];

/** The topics and groups that have the text in their name, and the messages that have it as their key or id. */
export function SearchView({ answer, place }: ViewProps<'search'>): JSX.Element {
  const { hits, hasMore, messageId, allowed } = answer;
  const text = place.query['text'] ?? '';
  // A viewer without a login may search by id only.
  const findsMessages = allowed.length > 0 || messageId !== null;
  return h(
    'div',
    { class: 'stack' },
    h(Head, { title: ['Search: ', h(Name, { text })] }),
    h(
      Panel,
      { title: 'Topics and groups' },
      hits.length === 0
        ? h('p', { class: 'more' }, emptyTitle(answer, 'None has this in its name.'))
        : h(Table<Hit>, {
            caption: 'Found names',
            columns: COLUMNS,
            rows: hits,
            keyOf: ({ kind, name }) => `${kind} ${name}`,
          }),
      hasMore &&
        h(
          'div',
          { class: 'more' },
          'Further names match:',
          h(Link, { path: ['topics'], query: { filter: text } }, 'All topics that match'),
          h(Link, { path: ['groups'], query: { filter: text } }, 'All groups that match'),
        ),
    ),
    findsMessages ? h(Messages, { text, place }) : null,
  );
}

function Messages({ text: key, place }: { readonly text: string; readonly place: PageAddress }): JSX.Element {
  const { answer, error } = useFeed({ page: 'messages', subject: key, query: { key }, everyMs: REFRESH_MS }, place);
  const more = h(Link, { path: ['messages'], query: { key } }, answer?.next ? 'Show more' : 'Narrow the search');
  const missed = missedText(answer?.failed ?? []);
  const found = (): JSX.Element => {
    if (answer === null) return h('div', { class: 'more' }, error === null ? 'Searching …' : h(Failed, { error }));
    if (answer.rows.length === 0) return h('p', { class: 'more' }, 'None was found with this key or id.');
    return h(MessageTable, { rows: answer.rows });
  };

  return h(
    Panel,
    { title: 'Messages', tools: more },
    found(),
    missed ? h('p', { class: 'more warning' }, `The search is incomplete. ${missed}`) : null,
    answer?.hasUnsearchedLetters && h('p', { class: 'more warning' }, UNSEARCHED_LETTERS),
  );
}
