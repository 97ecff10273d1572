import { h, type JSX } from 'preact';
import type { MessagePage } from '../../api/messages.ts';
import { formatBytes, formatCount, shellWord } from '../../texts/format.ts';
import { CancelDialog } from '../actions/cancel.ts';
import { DownloadButton } from '../actions/download.ts';
import { type Facts, FactsAndContent } from '../content.ts';
import { Head, Link, Name, NameLink, Time } from '../elements.ts';
import { useTimeFormat } from '../settings.ts';
import { ActionButton, type ViewProps } from '../view.ts';
import { JobView } from './job.ts';
import { MessageGroups } from './message-groups.ts';

function useFacts(answer: MessagePage): Facts {
  const { message, bornMs, expiresMs, nowMs, schedule, job } = answer;
  const { topic, brokerName, queueId, offset } = message.origin ?? message;
  const { msgId, storedMs, tag, keys, orderingKey, size, dueMs } = message;
  const zone = useTimeFormat().isUtc ? 'UTC' : 'local';
  return [
    ['Id', h('span', { class: 'mono' }, msgId)],
    ['Topic', h(NameLink, { page: 'topics', name: topic })],
    ['Broker group', h(Name, { text: brokerName })],
    dueMs === null
      ? [
          job === undefined ? 'Queue, offset' : 'Place',
          h(Name, { text: `${brokerName}/${queueId}, ${formatCount(offset)}` }),
        ]
      : [`Due (${zone})`, h(Time, { ms: dueMs })],
    [`Sent (${zone})`, h(Time, { ms: bornMs })],
    [`Stored (${zone})`, h(Time, { ms: storedMs })],
    ...(expiresMs === undefined
      ? []
      : [[`${expiresMs <= nowMs ? 'Expired' : 'Expires'} (${zone})`, h(Time, { ms: expiresMs })] as const]),
    ...(answer.priority === undefined ? [] : [['Priority', String(answer.priority)] as const]),
    ...(schedule === undefined
      ? []
      : [
          [
            'Schedule',
            h(Link, { path: ['schedules'], query: { filter: schedule } }, h(Name, { text: schedule })),
          ] as const,
        ]),
    ['Keys', h(Name, { text: keys.join(', ') || '–' })],
    ...(answer.dedupKey === undefined ? [] : [['Deduplication key', h(Name, { text: answer.dedupKey })] as const]),
    ['Ordering key', h(Name, { text: orderingKey ?? '–' })],
    ['Tag', h(Name, { text: tag ?? '–' })],
    ['Size', formatBytes(size)],
  ];
}

export function MessageView(props: ViewProps<'message'>): JSX.Element {
  const { answer, place, refresh, notify } = props;
  const { message, content } = answer;
  const { msgId, topic, dueMs } = message;
  const facts = useFacts(answer);
  const job = answer.jobs?.groups.find(({ group }) => group === answer.job?.group);
  if (job !== undefined) return h(JobView, { ...props, job, facts });
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      { title: 'Message', above: { title: 'Messages', path: ['messages'] } },
      h(DownloadButton, { label: 'Download', path: 'body', query: place.query, fileName: msgId }),
      dueMs === null
        ? null
        : h(ActionButton, {
            label: 'Cancel message…',
            isDanger: true,
            action: 'cancelDelayed',
            answer,
            command: `ledgermq message cancel ${msgId} --topic ${shellWord(topic)}`,
            dialog: (onClose) => h(CancelDialog, { message, onClose, notify }),
          }),
    ),
    h(FactsAndContent, { facts, content }),
    dueMs === null ? h('div', { class: 'panel' }, h(MessageGroups, { answer, refresh, notify })) : null,
  );
}
