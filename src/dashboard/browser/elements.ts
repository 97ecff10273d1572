import { type ComponentChildren, h, type JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { PageBase } from '../api/common.ts';
import type { DiskSpace } from '../api/overview.ts';
import { formatAtLeast, formatBytes, formatPercent, formatTime, visibleText } from '../texts/format.ts';
import { isDenial } from '../texts/missed-texts.ts';
import { addressOf, type Query } from './address.ts';
import { useTimeFormat } from './settings.ts';

/** Names up to this length stay in one line. */
const SHORT = 24;

/**
 * Users' text in one line, isolated so that its direction does not change that of the text around it. Long names wrap.
 */
export function Name({ text }: { readonly text: string }): JSX.Element {
  return h('bdi', { class: text.length > SHORT ? 'long' : undefined }, visibleText(text));
}

/** A name in a table with many of them. It wraps sooner, so that the table fits its page. */
export function Label({ text }: { readonly text: string }): JSX.Element {
  return h('bdi', { class: text.length > SHORT / 2 ? 'long' : undefined }, visibleText(text));
}

/** A sentence of the server. The commands in it stand between backticks. */
export function Sentence({ text }: { readonly text: string }): JSX.Element {
  const parts = visibleText(text).split(/`(ledgermq [^`]*)`/);
  return h(
    'bdi',
    { class: 'long' },
    parts.map((part, at) => (at % 2 === 0 ? part : h('code', null, part))),
  );
}

interface LinkProps {
  readonly path: readonly string[];
  readonly query?: Query;
  readonly children?: ComponentChildren;
}

export function Link({ path, query, children }: LinkProps): JSX.Element {
  return h('a', { href: addressOf(path, query) }, children);
}

/** A link to the page of an object that users named. */
export function NameLink({ page, name }: { readonly page: string; readonly name: string }): JSX.Element {
  return h(Link, { path: [page, name] }, h(Name, { text: name }));
}

export function Time({ ms }: { readonly ms: number | null }): JSX.Element {
  const { isUtc, nowMs } = useTimeFormat();
  return h('span', null, formatTime(ms, isUtc, nowMs));
}

/** “Stored (UTC)”: the title of a column of times. */
export function TimeTitle({ text }: { readonly text: string }): JSX.Element {
  return h('span', null, `${text} (${useTimeFormat().isUtc ? 'UTC' : 'local'})`);
}

export type Severity = 'good' | 'warning' | 'bad';
const SHAPES: Readonly<Record<Severity, string>> = { good: '✓', warning: '▲', bad: '●' };

/** A word with a shape and a colour. */
export function Status({
  severity,
  children,
}: {
  readonly severity: Severity;
  readonly children?: ComponentChildren;
}): JSX.Element {
  return h(
    'span',
    { class: `status ${severity}` },
    h('span', { 'aria-hidden': true }, SHAPES[severity]),
    h('span', null, children),
  );
}

const ALMOST_FULL = 0.85;
const FULL = 0.9;

function meterClass(diskUsed: number): string {
  if (diskUsed >= FULL) return 'meter bad';
  return diskUsed >= ALMOST_FULL ? 'meter warning' : 'meter';
}

/** How full a disk is, and its sizes. */
export function Disk({
  diskUsed: value,
  diskSpace,
}: {
  readonly diskUsed: number | null;
  readonly diskSpace: DiskSpace | null;
}): JSX.Element {
  if (value === null) return h('span', null, formatPercent(value));
  return h(
    'span',
    { class: 'share' },
    h(
      'span',
      { class: meterClass(value), 'aria-hidden': true },
      h('i', { style: { width: `${Math.min(1, value) * 100}%` } }),
    ),
    h('span', { class: 'percent' }, formatPercent(value)),
    diskSpace === null
      ? null
      : h('small', null, `${formatBytes(diskSpace.freeBytes)} free of ${formatBytes(diskSpace.totalBytes)}`),
  );
}

const COPIED_MS = 2_000;

/** A command for a terminal, with a button that copies it. */
export function Command({ text }: { readonly text: string }): JSX.Element {
  const [state, setState] = useState<'Copy' | 'Copied' | 'Press Ctrl+C'>('Copy');
  const copy = async (event: MouseEvent): Promise<void> => {
    const code = (event.currentTarget as HTMLElement).previousElementSibling as HTMLElement;
    try {
      await navigator.clipboard.writeText(text);
      setState('Copied');
    } catch {
      // Browsers offer the clipboard to secure pages only.
      getSelection()?.selectAllChildren(code);
      setState('Press Ctrl+C');
    }
    setTimeout(() => setState('Copy'), COPIED_MS);
  };
  return h(
    'div',
    { class: 'command' },
    h('code', null, text),
    h(
      'button',
      { type: 'button', class: 'small', onClick: (event: MouseEvent) => void copy(event), 'aria-live': 'polite' },
      state,
    ),
  );
}

interface PanelProps {
  readonly title: string;
  /** Beside the title, such as a filter. */
  readonly tools?: ComponentChildren;
  readonly children?: ComponentChildren;
}

/** A titled part of a page. */
export function Panel({ title, tools, children }: PanelProps): JSX.Element {
  return h(
    'section',
    { class: 'panel', 'aria-label': title },
    h('div', { class: 'title' }, h('h2', null, title), tools),
    children,
  );
}

interface FoldedProps extends PanelProps {
  /** The address leads to something in it, which opens it. */
  readonly isLinked?: boolean;
}

/** A panel that shows only its title until it is opened. Its content does not exist before, and so asks for no data. */
export function Folded({ title, tools, children, isLinked = false }: FoldedProps): JSX.Element {
  const [isOpen, setIsOpen] = useState(isLinked);
  useEffect(() => setIsOpen((was) => was || isLinked), [isLinked]);
  const toggle = h(
    'button',
    { type: 'button', class: 'fold', 'aria-expanded': isOpen, onClick: () => setIsOpen(!isOpen) },
    title,
  );
  return h(
    'section',
    { class: 'panel', 'aria-label': title },
    h('div', { class: 'title' }, h('h2', null, toggle), isOpen && tools),
    isOpen && children,
  );
}

interface EmptyProps {
  readonly title: string;
  readonly text?: string;
  readonly command?: string | undefined;
  readonly children?: ComponentChildren;
}

/** The title for an empty list. A broker group that did not answer, or has refused the user, may have rows. */
export function emptyTitle({ failed }: PageBase, title: string): string {
  if (failed.some(isDenial)) return 'A permission for this list is missing';
  return failed.length === 0 ? title : 'None is known, because a broker group does not answer';
}

interface NoneVisibleProps extends EmptyProps {
  readonly answer: PageBase;
  /** The rows, in the plural. */
  readonly rows: string;
  /** What a user needs to see a row. */
  readonly needs: string;
}

/** For an empty list from which brokers omit what the user may not see, without saying whether they did. */
export function NoneVisible({ answer, rows, needs, ...empty }: NoneVisibleProps): JSX.Element {
  const { user, failed } = answer;
  // The rows may exist, so advice on how to create the first one would mislead.
  if (failed.length > 0) return h(Empty, { title: emptyTitle(answer, empty.title) });
  if (user === null) return h(Empty, empty);

  const text = `Either there are none, or the user lacks ${needs}. ${empty.text ?? ''}`;
  return h(Empty, { ...empty, title: `User ${user} sees no ${rows}`, text });
}

/** Takes the place of a list without rows, and says what to do. */
export function Empty({ title, text, command, children }: EmptyProps): JSX.Element {
  return h(
    'div',
    { class: 'empty' },
    h('h2', null, title),
    text === undefined ? null : h('p', { class: 'secondary' }, text),
    command === undefined ? null : h(Command, { text: command }),
    children,
  );
}

interface HeadProps {
  readonly title: ComponentChildren;
  /** The list that the object is in. */
  readonly above?: { readonly title: string; readonly path: readonly string[] };
  /** Beside the title. */
  readonly note?: ComponentChildren;
  readonly children?: ComponentChildren;
}

/** The title of a page, and its actions. */
export function Head({ title, above, note, children }: HeadProps): JSX.Element {
  return h(
    'div',
    { class: 'head' },
    h(
      'h1',
      null,
      above === undefined ? null : h('span', { class: 'crumb' }, h(Link, { path: above.path }, above.title), ' / '),
      title,
    ),
    note,
    children === undefined ? null : h('div', { class: 'acts' }, children),
  );
}

export type Tile = readonly [title: string, value: ComponentChildren, note?: ComponentChildren];

/** @param noun in the singular @param isPartial a broker group did not answer */
export function countTile(title: string, count: number, noun: string, isPartial = false): Tile {
  return [title, formatAtLeast(count, isPartial), count === 1 && !isPartial ? noun : `${noun}s`];
}

/** Figures in a row of panels. */
export function Tiles({ tiles }: { readonly tiles: readonly Tile[] }): JSX.Element {
  return h(
    'dl',
    { class: 'tiles' },
    tiles.map(([title, value, note]) =>
      h(
        'div',
        { class: 'panel tile', key: title },
        h('dt', null, title),
        h('dd', null, value, note === undefined ? null : h('small', null, ' ', note)),
      ),
    ),
  );
}
