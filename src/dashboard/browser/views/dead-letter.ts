import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { formatBytes, formatCount, shellWord } from '../../texts/format.ts';
import { EditDialog, type Fields } from '../actions/edit.ts';
import { ReplayDialog } from '../actions/replay.ts';
import { type Facts, FactsAndContent, Preformatted } from '../content.ts';
import { Head, Link, Name, NameLink, Panel, Time } from '../elements.ts';
import { useTimeFormat } from '../settings.ts';
import { ActionButton, type ViewProps } from '../view.ts';
import { Timeline } from './job-history.ts';

export function DeadLetterView({ answer, refresh, notify }: ViewProps<'deadLetter'>): JSX.Element {
  const { group, letter, reason, history, origin, content } = answer;
  // A job that was retried can have died several times.
  const stack = history?.events.findLast(
    ({ type, timeMs }) => type === 'deadLetter' && timeMs === letter.diedMs,
  )?.stack;
  const [draft, setDraft] = useState<Fields | null>(null);
  const zone = useTimeFormat().isUtc ? 'UTC' : 'local';
  const command = `ledgermq dlq retry ${shellWord(group)} ${letter.msgId}`;
  const facts: Facts = [
    ['Id', h('span', { class: 'mono' }, letter.msgId)],
    ['Topic', letter.topic === null ? 'deleted' : h(NameLink, { page: 'topics', name: letter.topic })],
    ['Place', h(Name, { text: `${origin.brokerName}/${origin.queueId}, ${formatCount(origin.offset)}` })],
    [`Died (${zone})`, h(Time, { ms: letter.diedMs })],
    ['Attempts', formatCount(letter.attempts)],
    ['Failed at', h(Name, { text: letter.member ?? '–' })],
    ['Keys', h(Name, { text: letter.keys.join(', ') || '–' })],
    ['Deduplication key', h(Name, { text: letter.dedupKey ?? '–' })],
    ['Ordering key', h(Name, { text: letter.orderingKey ?? '–' })],
    ['Tag', h(Name, { text: letter.tag ?? '–' })],
    ['Size', formatBytes(letter.size)],
    [
      'Replays',
      letter.lastReplayMs === null
        ? formatCount(letter.replays)
        : h('span', null, `${formatCount(letter.replays)}, last at `, h(Time, { ms: letter.lastReplayMs })),
    ],
  ];
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      { title: 'Dead letter', above: { title: group, path: ['dead-letters', group] } },
      h(ActionButton, {
        label: draft === null ? 'Edit and replay…' : 'Resume editing…',
        action: 'replay',
        answer,
        command: `ledgermq dlq replay ${shellWord(group)} ${letter.msgId} --body TEXT`,
        dialog: (onClose) => h(EditDialog, { page: answer, draft, onDraft: setDraft, onClose, refresh, notify }),
      }),
      h(ActionButton, {
        label: 'Replay…',
        action: 'replay',
        answer,
        command,
        dialog: (onClose) => h(ReplayDialog, { group, letters: [letter], onClose, refresh, notify }),
      }),
    ),
    h(
      Panel,
      {
        title: 'Last error',
        // A replay has the same id, and may have been edited.
        tools:
          letter.topic !== null && h(Link, { path: ['message'], query: { ...origin, group } }, 'Show the original'),
      },
      reason === null
        ? h('p', { class: 'pad secondary' }, 'The handler did not report why it failed.')
        : h(Preformatted, { title: 'Last error', text: stack === undefined ? reason : `${reason}\n${stack}` }),
    ),
    h(FactsAndContent, { facts, content }),
    history !== undefined && h(Timeline, { key: letter.msgId, history }),
  );
}
