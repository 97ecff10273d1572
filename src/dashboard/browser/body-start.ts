import { h, type JSX } from 'preact';
import type { BodyStart } from '../api/messages.ts';
import { visibleText } from '../texts/format.ts';
import type { Column } from './list.ts';

/** The column for the start of each body. It takes the width that the other columns leave. */
export const BODY_COLUMN: Column<{ readonly bodyStart: BodyStart | null }> = {
  id: 'body',
  title: 'Body',
  isText: true,
  cell: ({ bodyStart }) => (bodyStart === null ? '' : h(Start, bodyStart)),
  hasValue: ({ bodyStart }) => bodyStart !== null,
};

function Start({ text, isBinary, cut }: BodyStart): JSX.Element {
  const shown = `${visibleText(text)}${cut ? '…' : ''}`;
  return h(
    'div',
    { class: 'body-start' },
    isBinary ? h('span', { class: 'secondary' }, 'binary ') : null,
    h('bdi', { class: 'mono' }, shown),
  );
}
