import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { DeadLetterFilter } from '../../api/actions.ts';
import type { DeadLetterRow } from '../../api/dead-letters.ts';
import { formatCount, formatNumberOf, shellWord, UNKNOWN } from '../../texts/format.ts';
import { DownloadButton } from '../actions/download.ts';
import { RemoveDeadLettersDialog } from '../actions/remove-jobs.ts';
import { ReplayDialog } from '../actions/replay.ts';
import { addressOf } from '../address.ts';
import { BODY_COLUMN } from '../body-start.ts';
import { Empty, emptyTitle, Head, Link, Name, NameLink, NoneVisible, Time, TimeTitle } from '../elements.ts';
import { type Column, Filter, Table } from '../list.ts';
import { changeQuery } from '../navigation.ts';
import { ActionButton, type ViewProps } from '../view.ts';

/** Without a group in the address, the groups that have dead letters. */
export function DeadLettersView(props: ViewProps<'deadLetters'>): JSX.Element {
  const { group } = props.answer;
  if (group === null) return h(Groups, props);
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      { title: h(Name, { text: group }), above: { title: 'Dead letters', path: ['dead-letters'] } },
      h('a', { class: 'button', href: addressOf(['groups', group]) }, 'Show the group'),
    ),
    h('div', { class: 'panel' }, h(DeadLetterList, { ...props, group })),
  );
}

type GroupCount = ViewProps<'deadLetters'>['answer']['groups'][number];
const GROUPS: readonly Column<GroupCount>[] = [
  { id: 'group', title: 'Queue or group', cell: ({ group }) => h(NameLink, { page: 'dead-letters', name: group }) },
  { id: 'deadLetters', title: 'Dead letters', isNumber: true, cell: ({ deadLetters }) => formatCount(deadLetters) },
];

function Groups({ answer }: ViewProps<'deadLetters'>): JSX.Element {
  const { groups } = answer;
  return h(
    'div',
    { class: 'stack' },
    h(Head, { title: 'Dead letters' }),
    h(
      'div',
      { class: 'panel' },
      groups.length === 0
        ? h(NoneVisible, {
            answer,
            rows: 'dead letters',
            needs: 'Sub on their consumer group and their topic',
            title: 'There are no dead letters',
            text: 'A message becomes a dead letter when a consumer group has failed to process it in all attempts.',
          })
        : h(Table<GroupCount>, {
            caption: 'Consumer groups with dead letters',
            columns: GROUPS,
            rows: groups,
            keyOf: ({ group }) => group,
          }),
    ),
  );
}

function columnsFor(group: string): readonly Column<DeadLetterRow>[] {
  return [
    {
      id: 'diedMs',
      title: h(TimeTitle, { text: 'Died' }),
      cell: ({ diedMs, brokerName, offset }) =>
        h(Link, { path: ['dead-letters', group, brokerName, String(offset)] }, h(Time, { ms: diedMs })),
    },
    {
      id: 'topic',
      title: 'Topic',
      cell: ({ topic }) => (topic === null ? 'deleted' : h(NameLink, { page: 'topics', name: topic })),
    },
    {
      id: 'keys',
      title: 'Keys',
      cell: ({ keys }) => h(Name, { text: keys.join(', ') }),
      hasValue: ({ keys }) => keys.length > 0,
    },
    { id: 'tag', title: 'Tag', cell: ({ tag }) => h(Name, { text: tag ?? '' }), hasValue: ({ tag }) => tag !== null },
    BODY_COLUMN,
    {
      id: 'reason',
      title: 'Last error',
      isText: true,
      cell: ({ reason }) => (reason === null ? UNKNOWN : h('span', { class: 'reason' }, h(Name, { text: reason }))),
    },
    { id: 'member', title: 'Failed at', cell: ({ member }) => (member === null ? UNKNOWN : h(Name, { text: member })) },
    { id: 'attempts', title: 'Attempts', isNumber: true, cell: ({ attempts }) => formatCount(attempts) },
    { id: 'replays', title: 'Replays', isNumber: true, cell: ({ replays }) => formatCount(replays) },
  ];
}

interface ListProps extends ViewProps<'deadLetters'> {
  readonly group: string;
  /** The answer has only the dead letters from this topic. */
  readonly topic?: string | undefined;
}

/**
 * The dead letters of one group, on their page and in its tab. The selection survives refreshes and other pages of the
 * list.
 */
export function DeadLetterList(props: ListProps): JSX.Element {
  const { answer, place, group, topic } = props;
  const { rows, total, next } = answer;
  const { cursor, filter, notReplayed } = place.query;
  const isFiltered = filter !== undefined || notReplayed === 'true' || topic !== undefined;
  const [selected, setSelected] = useState<ReadonlyMap<string, DeadLetterRow>>(new Map());
  const select = (letters: readonly DeadLetterRow[], isSelected: boolean): void => {
    const changed = new Map(selected);
    for (const letter of letters) {
      if (isSelected) changed.set(keyOf(letter), letter);
      else changed.delete(keyOf(letter));
    }
    setSelected(changed);
  };
  return h(
    'div',
    null,
    total > 0 &&
      h(
        'div',
        { class: 'narrowing' },
        h(Filter, { place, label: 'Filter by error, topic or key' }),
        h(NotReplayedSwitch, { isOn: notReplayed === 'true' }),
        h(Acts, { ...props, letters: [...selected.values()], onDone: () => setSelected(new Map()) }),
      ),
    rows.length === 0
      ? h(NoRows, { answer })
      : h(Table<DeadLetterRow>, {
          caption: `Dead letters of ${group}`,
          columns: columnsFor(group),
          rows,
          keyOf,
          selection: { has: (letter) => selected.has(keyOf(letter)), select, nameOf: ({ msgId }) => msgId },
        }),
    rows.length === 0 && next === null && cursor === undefined
      ? null
      : h(Footer, { answer, place, isFiltered, selectedCount: selected.size, onClear: () => setSelected(new Map()) }),
  );
}

interface ActsProps extends ListProps {
  /** The selected ones. */
  readonly letters: readonly DeadLetterRow[];
  readonly onDone: () => void;
}

/** They act on the selection, or else on all pages of the list. */
function Acts({ answer, place, refresh, notify, group, topic, letters, onDone }: ActsProps): JSX.Element {
  const { filter: text = '', notReplayed } = place.query;
  const filter: DeadLetterFilter = { text, notReplayed: notReplayed === 'true', ...(topic !== undefined && { topic }) };
  const all = text !== '' || filter.notReplayed ? 'all that match' : 'all';
  const which = letters.length > 0 ? formatCount(letters.length) : all;
  const flags = `${shellWord(group)} --all${topic === undefined ? '' : ` --topic ${shellWord(topic)}`}`;
  const onRemoved = (): void => {
    onDone();
    refresh();
  };
  return h(
    'div',
    { class: 'acts' },
    h(DownloadButton, {
      label: `Export ${all}`,
      path: 'export',
      query: { group, topic, filter: text, notReplayed },
      fileName: `${group}.jsonl`,
    }),
    h(ActionButton, {
      label: `Replay ${which}…`,
      action: 'replay',
      answer,
      command: `ledgermq dlq retry ${flags}`,
      dialog: (onClose) =>
        h(ReplayDialog, { group, letters: letters.length > 0 ? letters : filter, onClose, refresh, notify, onDone }),
    }),
    h(ActionButton, {
      label: `Remove ${which}…`,
      action: 'removeDead',
      isDanger: true,
      answer,
      command: `ledgermq dlq remove ${flags}`,
      dialog: (onClose) => h(RemoveDeadLettersDialog, { group, letters, filter, onClose, refresh: onRemoved, notify }),
    }),
  );
}

function NotReplayedSwitch({ isOn }: { readonly isOn: boolean }): JSX.Element {
  const onChange = (): void => changeQuery({ notReplayed: isOn ? null : 'true', cursor: null });
  return h('label', { class: 'check' }, h('input', { type: 'checkbox', checked: isOn, onChange }), 'Not replayed yet');
}

function NoRows({ answer }: Pick<ViewProps<'deadLetters'>, 'answer'>): JSX.Element {
  const { total, searched, next } = answer;
  return total > 0
    ? h(Empty, {
        title: next === null ? 'No dead letter matches the filter' : 'Nothing found yet',
        text: `${formatNumberOf(searched, 'dead letter')} of ${formatCount(total)} searched.`,
      })
    : h(Empty, {
        title: emptyTitle(answer, 'This group has no dead letters'),
        text: 'Everything was processed, or is still being retried.',
      });
}

interface FooterProps extends Pick<ViewProps<'deadLetters'>, 'answer' | 'place'> {
  readonly isFiltered: boolean;
  readonly selectedCount: number;
  readonly onClear: () => void;
}

/** The counts below the list, and the links to its other pages. */
function Footer({ answer, place, isFiltered, selectedCount, onClear }: FooterProps): JSX.Element {
  const { rows, total, searched, next } = answer;
  const { cursor } = place.query;
  const { path } = place;
  const counts = isFiltered
    ? `${formatNumberOf(rows.length, 'match', 'matches')} among ${formatNumberOf(searched, 'dead letter')}`
    : formatNumberOf(total, 'dead letter');
  return h(
    'div',
    { class: 'more' },
    h('span', null, `${counts}, newest first`),
    selectedCount === 0
      ? null
      : h('button', { type: 'button', class: 'small', onClick: onClear }, `Clear selection of ${selectedCount}`),
    cursor === undefined ? null : h(Link, { path, query: { ...place.query, cursor: null } }, 'Newest'),
    next === null ? null : h(Link, { path, query: { ...place.query, cursor: next } }, 'Older'),
  );
}

function keyOf({ brokerName, offset }: DeadLetterRow): string {
  return `${brokerName}/${offset}`;
}
