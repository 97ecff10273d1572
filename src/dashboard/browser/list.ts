import { type ComponentChildren, h, type JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { counted } from '../../base/counted.ts';
import type { Rows } from '../api/common.ts';
import { formatCount } from '../texts/format.ts';
import type { PageAddress, Query } from './address.ts';
import { changeQuery } from './navigation.ts';

/** Long enough that a typed word is one request. */
const TYPING_MS = 250;
/** Below this width, a table with more than two columns would hide some beyond its right edge. */
const NARROW = '(max-width: 900px)';

export interface Column<T> {
  /** Name of the field, by which the server sorts. */
  readonly id: string;
  readonly title: ComponentChildren;
  readonly isNumber?: boolean;
  /** Sentences, such as a cause or an error. On a narrow screen, the cell has a line of its own. */
  readonly isText?: boolean;
  /** Left out on a narrow screen. */
  readonly isMinor?: boolean;
  /** false for columns that the server cannot sort by. */
  readonly sorts?: boolean;
  readonly cell: (row: T) => ComponentChildren;
  /** For figures that some servers do not have: without any value, the column is left out. */
  readonly hasValue?: (row: T) => boolean;
}

interface TableProps<T> {
  /** Names the table for screen readers. */
  readonly caption: string;
  readonly columns: readonly Column<T>[];
  readonly rows: readonly T[];
  readonly keyOf: (row: T) => string;
  readonly sorted?: { readonly sort: string; readonly order: 'asc' | 'desc' };
  readonly selection?: Selection<T>;
}

/** Rows that the user can choose with a checkbox. */
export interface Selection<T> {
  readonly has: (row: T) => boolean;
  readonly select: (rows: readonly T[], isSelected: boolean) => void;
  readonly nameOf: (row: T) => string;
}

/** The first column names the row. On a narrow screen, each row is a card in which each value has its title. */
export function Table<T>({ caption, columns: all, rows, keyOf, sorted, selection }: TableProps<T>): JSX.Element {
  const isNarrow = useIsNarrow();
  const columns = all.filter(
    ({ hasValue, isMinor }) => !(isNarrow && isMinor) && (hasValue === undefined || rows.some(hasValue)),
  );
  const isCards = isNarrow && columns.length > 2;
  return h(
    'div',
    { class: 'scroll' },
    h(
      'table',
      { class: isCards ? 'cards' : undefined },
      h('caption', { class: 'hidden' }, caption),
      h(
        'thead',
        null,
        h(
          'tr',
          null,
          selection === undefined ? null : h(SelectAll<T>, { rows, selection }),
          columns.map((column) => h(Heading, { key: column.id, column, sorted })),
        ),
      ),
      h(
        'tbody',
        null,
        rows.map((row) =>
          h(
            'tr',
            { key: keyOf(row), class: selection?.has(row) ? 'selected' : undefined },
            selection === undefined ? null : h(SelectOne<T>, { row, selection }),
            columns.map((column, at) =>
              at === 0 ? h('th', { key: column.id, scope: 'row' }, column.cell(row)) : cellOf(column, row, isCards),
            ),
          ),
        ),
      ),
    ),
  );
}

function cellClass(isNumber: boolean | undefined, isText: boolean | undefined): string | undefined {
  if (isNumber) return 'number';
  return isText ? 'text' : undefined;
}

function cellOf<T>({ id, title, isNumber, isText, cell }: Column<T>, row: T, isCard: boolean): JSX.Element {
  const kind = cellClass(isNumber, isText);
  if (!isCard) return h('td', { key: id, class: kind }, cell(row));
  // Screen readers have the title from the heading of the column.
  return h(
    'td',
    { key: id, class: kind },
    h('span', { class: 'label', 'aria-hidden': true }, title),
    h('div', null, cell(row)),
  );
}

export function useIsNarrow(): boolean {
  const [isNarrow, setIsNarrow] = useState(() => matchMedia(NARROW).matches);
  useEffect(() => {
    const media = matchMedia(NARROW);
    const onChange = (): void => setIsNarrow(media.matches);
    media.addEventListener('change', onChange);
    return () => media.removeEventListener('change', onChange);
  }, []);
  return isNarrow;
}

function SelectOne<T>({ row, selection }: { readonly row: T; readonly selection: Selection<T> }): JSX.Element {
  return h(
    'td',
    { class: 'select' },
    h('input', {
      type: 'checkbox',
      'aria-label': `Select ${selection.nameOf(row)}`,
      checked: selection.has(row),
      onChange: () => selection.select([row], !selection.has(row)),
    }),
  );
}

function SelectAll<T>({
  rows,
  selection,
}: {
  readonly rows: readonly T[];
  readonly selection: Selection<T>;
}): JSX.Element {
  const isAll = rows.every(selection.has);
  return h(
    'td',
    { class: 'select' },
    h('input', {
      type: 'checkbox',
      'aria-label': 'Select all on this page',
      checked: isAll,
      indeterminate: !isAll && rows.some(selection.has),
      onChange: () => selection.select(rows, !isAll),
    }),
  );
}

interface HeadingProps {
  // biome-ignore lint/suspicious/noExplicitAny: a heading does not look at rows
  readonly column: Column<any>;
  readonly sorted: TableProps<never>['sorted'];
}

/** For each order of a column: how its heading shows it, and the order that a click asks for. */
const ORDERS = {
  none: { ariaSort: undefined, arrow: '', next: null },
  asc: { ariaSort: 'ascending', arrow: ' ↑', next: 'desc' },
  desc: { ariaSort: 'descending', arrow: ' ↓', next: 'asc' },
} as const;

function Heading({ column: { id, title, isNumber, sorts = true }, sorted }: HeadingProps): JSX.Element {
  const { ariaSort, arrow, next } = ORDERS[sorted?.sort === id ? sorted.order : 'none'];
  const sort = (): void => changeQuery({ sort: id, order: next, page: null });

  return h(
    'th',
    {
      scope: 'col',
      class: isNumber ? 'number' : undefined,
      'aria-sort': ariaSort,
    },
    sorted === undefined || !sorts
      ? title
      : h(
          'button',
          { type: 'button', onClick: sort },
          title,
          h('span', { class: 'arrow', 'aria-hidden': true }, arrow),
        ),
  );
}

interface ListProps<T> extends Omit<TableProps<T>, 'rows' | 'sorted'> {
  readonly list: Rows<T>;
  readonly empty: JSX.Element;
}

/** A list that the server sorts, filters and pages. It is the content of a panel. */
export function List<T>({ list, empty, ...table }: ListProps<T>): JSX.Element {
  if (list.total === 0) return empty;
  return h(
    'div',
    null,
    list.matching === 0
      ? h(
          'div',
          { class: 'empty' },
          h(
            'p',
            null,
            `Nothing matches the filter. There ${list.total === 1 ? 'is one row' : `are ${counted(list.total, 'row')}`} without it.`,
          ),
          h('button', { type: 'button', onClick: () => changeQuery({ filter: null, page: null }) }, 'Clear the filter'),
        )
      : h(Table<T>, { ...table, rows: list.rows, sorted: list }),
    list.pages > 1 ? h(Pager, { list, onPage: (page) => changeQuery({ page: page === 1 ? null : page }) }) : null,
  );
}

interface PagerProps {
  readonly list: Pick<Rows<unknown>, 'page' | 'pages' | 'matching'>;
  readonly onPage: (page: number) => void;
}

export function Pager({ list: { page, pages, matching }, onPage }: PagerProps): JSX.Element {
  const go = (wanted: number) => (): void => onPage(wanted);
  return h(
    'div',
    { class: 'more' },
    h('span', null, `Page ${formatCount(page)} of ${formatCount(pages)}, ${counted(matching, 'row')}`),
    h('button', { type: 'button', class: 'small', disabled: page <= 1, onClick: go(page - 1) }, 'Previous'),
    h('button', { type: 'button', class: 'small', disabled: page >= pages, onClick: go(page + 1) }, 'Next'),
  );
}

interface FilterProps {
  readonly place: PageAddress;
  /** What the filter is compared with. */
  readonly label: string;
  /** The setting of the address; default `filter`. */
  readonly name?: string;
}

/** A text field for a setting of the address. */
export function Filter({ place, label, name = 'filter' }: FilterProps): JSX.Element {
  const inAddress = place.query[name] ?? '';
  const [text, setText] = useState(inAddress);
  const written = useRef(inAddress);
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  // The browser's buttons and “Clear the filter” change the address, too.
  useEffect(() => {
    if (inAddress !== written.current) setText(inAddress);
    written.current = inAddress;
  }, [inAddress]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const write = (typed: string): void => {
    clearTimeout(timer.current);
    written.current = typed;
    changeQuery({ [name]: typed, page: null, cursor: null });
  };
  const onInput = (event: Event): void => {
    const typed = (event.currentTarget as HTMLInputElement).value;
    setText(typed);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => write(typed), TYPING_MS);
  };
  // Otherwise a quick click on a button beside it would act on the list without this filter.
  const onBlur = (): void => {
    if (text !== written.current) write(text);
  };
  return h('input', {
    type: 'search',
    class: 'filter',
    placeholder: label,
    'aria-label': label,
    value: text,
    onInput,
    onBlur,
  });
}

/** The fields of a list's query in the address. */
export function listQuery({ query }: PageAddress): Query {
  const { filter, sort, order, page } = query as Readonly<
    Record<'filter' | 'sort' | 'order' | 'page', string | undefined>
  >;
  return { filter, sort, order, page };
}
