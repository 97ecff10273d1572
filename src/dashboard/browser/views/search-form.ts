import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { Head } from '../elements.ts';
import { goTo } from '../navigation.ts';
import { useTimeFormat } from '../settings.ts';
import { readTime, writeTime } from '../time-field.ts';

const MINUTE_MS = 60_000;

/** Finds messages by id or key. A topic alone shows its newest messages. */
export function SearchForm({ query }: { readonly query: Readonly<Record<string, string>> }): JSX.Element {
  const { isUtc } = useTimeFormat();
  const [wanted, setWanted] = useState(query['id'] ?? query['key'] ?? '');
  const [topic, setTopic] = useState(query['topic'] ?? '');
  const from = useTypedMinute(query['from']);
  const to = useTypedMinute(query['to']);
  const zone = isUtc ? 'UTC' : 'local';
  const search = (event: Event): void => {
    event.preventDefault();
    // The search includes the whole last minute.
    const lastMs = to.ms === null ? null : to.ms + MINUTE_MS - 1;
    goTo(['messages'], { key: wanted, topic: topic.trim(), from: from.ms, to: lastMs });
  };
  const field = (label: string, type: string, value: string, set: (value: string) => void, size: number): JSX.Element =>
    h(
      'label',
      null,
      label,
      h('input', {
        type,
        value,
        size,
        spellcheck: false,
        onInput: (event: Event) => set((event.currentTarget as HTMLInputElement).value),
      }),
    );
  return h(
    'div',
    { class: 'stack' },
    h(Head, { title: 'Messages' }),
    h(
      'form',
      { class: 'panel pad filters', onSubmit: search },
      field('Message id, or key', 'text', wanted, setWanted, 36),
      field('Topic (optional)', 'text', topic, setTopic, 20),
      field(`Stored from (${zone})`, 'datetime-local', from.text, from.set, 20),
      field(`Stored until (${zone})`, 'datetime-local', to.text, to.set, 20),
      h('button', { type: 'submit', class: 'main', disabled: wanted.trim() === '' && topic.trim() === '' }, 'Find'),
    ),
  );
}

interface TypedMinute {
  /** Its start; null if the field is empty. */
  readonly ms: number | null;
  readonly text: string;
  readonly set: (text: string) => void;
}

/** A minute in a field. It stays the same moment when the page switches between local time and UTC. */
function useTypedMinute(given: string | undefined): TypedMinute {
  const { isUtc } = useTimeFormat();
  const textOf = (ms: number | null): string => writeTime(ms, isUtc).slice(0, -':00'.length);
  const [typed, setTyped] = useState(() => {
    const ms = given === undefined || !/^\d+$/.test(given) ? null : Math.floor(Number(given) / MINUTE_MS) * MINUTE_MS;
    return { ms, text: textOf(ms), isUtc };
  });
  return {
    ms: typed.ms,
    // A year that is half typed would not survive the conversion.
    text: typed.isUtc === isUtc ? typed.text : textOf(typed.ms),
    set: (text) => setTyped({ ms: readTime(text, isUtc), text, isUtc }),
  };
}
