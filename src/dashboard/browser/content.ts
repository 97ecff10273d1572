import { h, type JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { MessageContent } from '../api/messages.ts';
import { visibleLines } from '../texts/format.ts';
import { Name, Panel } from './elements.ts';
import { indentJson } from './indent-json.ts';

/** Titles and values that describe a message. */
export type Facts = readonly (readonly [title: string, value: JSX.Element | string])[];

/** The facts about a message beside its content. */
export function FactsAndContent({
  facts,
  content,
}: {
  readonly facts: Facts;
  readonly content: MessageContent;
}): JSX.Element {
  return h(
    'div',
    { class: 'beside' },
    h(
      'dl',
      { class: 'panel pad facts' },
      facts.map(([title, value]) => [h('dt', { key: `${title} title` }, title), h('dd', { key: title }, value)]),
    ),
    h(Content, { content }),
  );
}

/** Body and properties of a message. JSON is indented for reading; a switch shows the text as it was sent. */
function Content({ content }: { readonly content: MessageContent }): JSX.Element {
  const { properties } = content;
  const names = Object.keys(properties);
  return h(
    'div',
    { class: 'stack' },
    h(BodyPanel, { content }),
    names.length === 0
      ? null
      : h(
          Panel,
          { title: 'Properties' },
          h(
            'dl',
            { class: 'pad facts mono' },
            names.map((name) => [
              h('dt', { key: `${name} name` }, h(Name, { text: name })),
              h('dd', { key: name }, h(Name, { text: properties[name] ?? '' })),
            ]),
          ),
        ),
  );
}

function BodyPanel({ content }: { readonly content: MessageContent }): JSX.Element {
  const { text, cut, fault } = content;
  const [isExact, setIsExact] = useState(false);
  const indented = useMemo(
    () => (text === null || cut || fault !== null ? null : indentJson(text)),
    [text, cut, fault],
  );
  if (indented === null || indented === text) return h(Panel, { title: 'Body' }, h(Body, { content }));
  const box = h('input', { type: 'checkbox', checked: isExact, onChange: () => setIsExact(!isExact) });
  return h(
    Panel,
    { title: 'Body', tools: h('label', { class: 'check' }, box, 'Exactly as sent') },
    h(Body, { content: isExact ? content : { ...content, text: indented } }),
  );
}

function Body({ content: { text, base64, cut, fault } }: { readonly content: MessageContent }): JSX.Element {
  if (fault !== null) return h('p', { class: 'pad bad' }, h(Name, { text: fault }));
  if (text === '') return h('p', { class: 'pad secondary' }, 'The body is empty.');
  return h(
    'div',
    null,
    h(Preformatted, { title: 'Body', text: text === null ? hexOf(base64 ?? '') : text }),
    cut ? h('p', { class: 'more' }, 'This is only the beginning. A download has all of it.') : null,
  );
}

/** Users' text with its line breaks. */
export function Preformatted({ title, text }: { readonly title: string; readonly text: string }): JSX.Element {
  return h('pre', { class: 'body', dir: 'auto', tabIndex: 0, role: 'group', 'aria-label': title }, visibleLines(text));
}

const LINE_BYTES = 16;

/** Bytes as offset, hexadecimal digits and ASCII characters. */
function hexOf(base64: string): string {
  const bytes = atob(base64);
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += LINE_BYTES) {
    const part = bytes.slice(at, at + LINE_BYTES);
    const digits = [...part].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${digits.padEnd(3 * LINE_BYTES)} ${part.replace(/[^ -~]/g, '.')}`);
  }
  return lines.join('\n');
}
