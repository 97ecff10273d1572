import { h, type JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { counted } from '../../../base/counted.ts';
import type { DeadLetterFilter } from '../../api/actions.ts';
import type { DeadLetterRow } from '../../api/dead-letters.ts';
import { formatCount, shellWord, UNKNOWN } from '../../texts/format.ts';
import { keysOf } from '../actions/dead-letter-selection.ts';
import { DownloadButton } from '../actions/download.ts';
import { RemoveDeadLettersDialog } from '../actions/remove-dead-letters.ts';
import { ReplayDialog } from '../actions/replay.ts';
import { addressOf, type PageAddress, type Query } from '../address.ts';
import { BODY_COLUMN } from '../body-start.ts';
import { Head, Label, Link, Name, NameLink, NoneVisible, Time, TimeTitle } from '../elements.ts';
import { type Column, Filter, Table } from '../list.ts';
import { changeQuery } from '../navigation.ts';
import { ActionButton, type ViewProps } from '../view.ts';
import { LAST_ERROR } from './job-columns.ts';
import { EmptyPage, isNarrowed, narrowingFields, narrowingIn, pageLinks, useSearchSteps } from './list-controls.ts';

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
      answer.hasMoreGroups &&
        h('p', { class: 'more' }, 'Further groups have fewer dead letters. Their own pages list them.'),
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
      cell: (letter) => h(Label, { text: keysOf(letter).join(', ') }),
      hasValue: (letter) => keysOf(letter).length > 0,
    },
    { id: 'tag', title: 'Tag', cell: ({ tag }) => h(Label, { text: tag ?? '' }), hasValue: ({ tag }) => tag !== null },
    {
      id: 'orderingKey',
      title: 'Ordering key',
      cell: ({ orderingKey }) => h(Label, { text: orderingKey ?? '' }),
      hasValue: ({ orderingKey }) => orderingKey !== null,
    },
    BODY_COLUMN,
    LAST_ERROR,
    {
      id: 'member',
      title: 'Worker',
      cell: ({ member }) => (member === null ? UNKNOWN : h(Label, { text: member })),
    },
    { id: 'attempts', title: 'Attempts', isNumber: true, cell: ({ attempts }) => formatCount(attempts) },
    {
      id: 'replays',
      title: 'Replays',
      isNumber: true,
      cell: ({ replays }) => formatCount(replays),
      hasValue: ({ replays }) => replays > 0,
    },
  ];
}

interface ListProps extends ViewProps<'deadLetters'> {
  readonly group: string;
  /** The answer has only the dead letters from this topic. */
  readonly topic?: string | undefined;
}

/** The list leaves out replayed letters unless it is asked for them, as all counts of dead letters do. */
function filterOf(place: PageAddress): DeadLetterFilter {
  const topic = place.query['topic']?.trim();
  return { ...narrowingIn(place), ...(topic && { topic }), notReplayed: place.query['replayed'] !== 'true' };
}

/** Asks for the list that an address shows. */
export function lettersQuery(place: PageAddress): Query {
  const { notReplayed, ...filter } = filterOf(place);
  return { ...filter, notReplayed: notReplayed ? 'true' : null, cursor: place.query['cursor'] };
}

interface Ticks {
  /** By keyOf(). */
  readonly ticked: ReadonlyMap<string, DeadLetterRow>;
  readonly tick: (letters: readonly DeadLetterRow[], isTicked: boolean) => void;
  readonly clear: () => void;
}

/**
 * Ticks survive refreshes and other pages of a list. They end with its filter, and again when the answer for the new
 * filter comes: until then, the rows of the old one can still be ticked.
 */
function useTicks({ answer, place }: ListProps): Ticks {
  const list = JSON.stringify([filterOf(place), answer.filter]);
  const [state, setState] = useState({ list, ticked: new Map<string, DeadLetterRow>() });
  const clear = (): void => setState({ list, ticked: new Map() });
  useEffect(() => setState((before) => (before.list === list ? before : { list, ticked: new Map() })), [list]);
  const ticked = new Map(state.list === list ? state.ticked : []);

  const tick = (letters: readonly DeadLetterRow[], isTicked: boolean): void => {
    const changed = new Map(ticked);
    for (const letter of letters) {
      if (isTicked) changed.set(keyOf(letter), letter);
      else changed.delete(keyOf(letter));
    }
    setState({ list, ticked: changed });
  };
  return { ticked, tick, clear };
}

/** The dead letters of one group, on their page and in its tab. */
export function DeadLetterList(props: ListProps): JSX.Element {
  const { answer, place, group } = props;
  const { rows, total, next } = answer;
  const { ticked, tick, clear } = useTicks(props);
  const filter = filterOf(place);
  const none = {
    title: filter.topic === undefined ? 'There are no dead letters' : 'There are no dead letters of this topic',
    text:
      total > 0 && filter.notReplayed
        ? 'Replayed ones are left out.'
        : 'Everything was processed, or is still being retried.',
  };
  const ignored = place.query['filter']?.trim() ?? '';
  useSearchSteps(answer);
  return h(
    'div',
    { class: 'letters' },
    ignored !== '' && h(IgnoredFilter, { text: ignored }),
    (total > 0 || isNarrowed(place)) &&
      h(
        'div',
        { class: 'narrowing' },
        props.topic === undefined && h(Filter, { place, name: 'topic', label: 'Topic' }),
        narrowingFields(place, 'deadLetter'),
        h(ReplayedSwitch, { isOn: !filter.notReplayed }),
        ignored === '' && h(Acts, { ...props, letters: [...ticked.values()], onDone: clear }),
      ),
    rows.length === 0
      ? h(EmptyPage, { answer, place, noun: 'dead letter', none })
      : h(Table<DeadLetterRow>, {
          caption: `Dead letters of ${group}`,
          columns: columnsFor(group),
          rows,
          keyOf,
          selection: { has: (letter) => ticked.has(keyOf(letter)), select: tick, nameOf: ({ msgId }) => msgId },
        }),
    rows.length === 0 && next === null && place.query['cursor'] === undefined && ticked.size === 0
      ? null
      : h(Footer, { answer, place, selectedCount: ticked.size, onClear: clear }),
  );
}

/**
 * Other lists take the setting `filter` from the address, and bookmarks of dead letters may have it. A user who takes
 * the list for narrowed must not get a button that removes all of it.
 */
function IgnoredFilter({ text }: { readonly text: string }): JSX.Element {
  return h(
    'div',
    { class: 'pad' },
    h(
      'div',
      { class: 'strip', role: 'alert' },
      h('span', null, 'The filter “', h(Name, { text }), '” does not apply to dead letters. Use the fields below.'),
      h('button', { type: 'button', onClick: () => changeQuery({ filter: null }) }, 'Clear it to act on the list'),
    ),
  );
}

interface ActsProps extends ListProps {
  /** The selected ones. */
  readonly letters: readonly DeadLetterRow[];
  readonly onDone: () => void;
}

/** They act on the selection, or else on all pages of the list. */
function Acts({ answer, place, refresh, notify, group, topic, letters, onDone }: ActsProps): JSX.Element {
  const filter = { ...filterOf(place), ...(topic !== undefined && { topic }) };
  const all = isNarrowed(place) || filter.topic !== topic ? 'all that match' : 'all';
  const which = letters.length > 0 ? formatCount(letters.length) : all;
  const selection = letters.length > 0 ? letters : filter;
  const onRemoved = (): void => {
    onDone();
    refresh();
  };

  // The commands lack some of the page's filters, so they name the letters of a narrowed list.
  const places = (letters.length > 0 ? letters : answer.rows).map(
    ({ brokerName, offset }) => `${brokerName}:${offset}`,
  );
  const wholeList = ['--all', ...(topic === undefined ? [] : ['--topic', shellWord(topic)])];
  const words = [shellWord(group), ...(which === 'all' ? wholeList : places)].join(' ');
  return h(
    'div',
    { class: 'acts' },
    h(DownloadButton, {
      label: `Export ${all}`,
      path: 'export',
      query: { ...lettersQuery(place), group, topic: filter.topic, cursor: null },
      fileName: `${group}.jsonl`,
    }),
    h(ActionButton, {
      label: `Replay ${which}…`,
      action: 'replay',
      answer,
      command: `ledgermq dlq retry ${words}`,
      dialog: (onClose) => h(ReplayDialog, { group, letters: selection, onClose, refresh, notify, onDone }),
    }),
    h(ActionButton, {
      label: `Remove ${which}…`,
      action: 'removeDead',
      isDanger: true,
      answer,
      command: `ledgermq dlq remove ${words}${which === 'all' && filter.notReplayed === true ? ' --not-replayed' : ''}`,
      dialog: (onClose) => h(RemoveDeadLettersDialog, { group, selection, onClose, refresh: onRemoved, notify }),
    }),
  );
}

function ReplayedSwitch({ isOn }: { readonly isOn: boolean }): JSX.Element {
  const onChange = (): void => changeQuery({ replayed: isOn ? null : 'true', cursor: null });
  return h(
    'label',
    { class: 'check' },
    h('input', { type: 'checkbox', checked: isOn, onChange }),
    'Also replayed ones',
  );
}

interface FooterProps extends Pick<ViewProps<'deadLetters'>, 'answer' | 'place'> {
  readonly selectedCount: number;
  readonly onClear: () => void;
}

/** The count below the list, and the links to its other pages. */
function Footer({ answer: { rows, next }, place, selectedCount, onClear }: FooterProps): JSX.Element {
  const { cursor } = place.query;
  const where = next === null && cursor === undefined ? '' : ' on this page';
  return h(
    'div',
    { class: 'more' },
    h('span', null, `${counted(rows.length, 'dead letter')}${where}, newest first`),
    selectedCount === 0
      ? null
      : h('button', { type: 'button', class: 'small', onClick: onClear }, `Clear selection of ${selectedCount}`),
    pageLinks(place, next),
  );
}

function keyOf({ brokerName, offset }: DeadLetterRow): string {
  return `${brokerName}/${offset}`;
}
