import { h, type JSX } from 'preact';
import type { QueueEventRow } from '../../api/jobs.ts';
import { shellWord } from '../../texts/format.ts';
import { eventHeadline } from '../../texts/history-texts.ts';
import { missedText } from '../../texts/missed-texts.ts';
import { Failed } from '../dialog.ts';
import { Empty, Name, Status, Time, TimeTitle } from '../elements.ts';
import { useFeed } from '../feed.ts';
import { type Column, Table } from '../list.ts';
import { JobLink } from './job-columns.ts';
import { SEVERITIES } from './job-history.ts';

const REFRESH_MS = 5_000;

function typeCell({ type, timeMs }: QueueEventRow): JSX.Element | string {
  const severity = SEVERITIES[type];
  const headline = eventHeadline({ type, timeMs });
  return severity === undefined ? headline : h(Status, { severity }, headline);
}

const columnsOf = (group: string): readonly Column<QueueEventRow>[] => [
  {
    id: 'job',
    title: 'Job',
    cell: ({ type, msgId }) => {
      if (msgId === null) return type === 'reset' ? 'all' : 'deleted';
      return h('bdi', null, h(JobLink, { group, job: { msgId, keys: [] } }));
    },
  },
  { id: 'timeMs', title: h(TimeTitle, { text: 'Time' }), cell: ({ timeMs }) => h(Time, { ms: timeMs }) },
  { id: 'type', title: 'Event', cell: typeCell },
  {
    id: 'summary',
    title: 'Details',
    isText: true,
    cell: ({ summary }) => h('span', { class: 'reason', title: summary }, h(Name, { text: summary })),
  },
];

/** The latest events of a job queue, newest first. Each leads to its job. */
export function LatestEvents({ group, topic }: { readonly group: string; readonly topic: string }): JSX.Element {
  const subject = `${group} ${topic}`;
  const { answer, error } = useFeed({ page: 'events', subject, query: { group, topic }, everyMs: REFRESH_MS }, subject);
  if (answer === null) return h('div', { class: 'pad secondary' }, error === null ? 'Loading …' : h(Failed, { error }));

  const { isReadable, rows, failed } = answer;
  if (!isReadable)
    return h(Empty, {
      title: 'You may not read these events',
      text: `Their tags and errors need a login with the permission Sub on ${topic}.`,
      command: `ledgermq group events ${shellWord(group)} --topic ${shellWord(topic)}`,
    });

  const problem = error === null ? failed.length > 0 && missedText(failed) : h(Failed, { error });
  const notice = problem && h('div', { class: 'pad warning' }, problem);
  if (rows.length === 0) return notice || h(Empty, { title: 'The log has no event of this queue' });

  const keyOf = (row: QueueEventRow): string => String(rows.indexOf(row));
  return h(
    'div',
    null,
    notice,
    h(Table<QueueEventRow>, { caption: 'Latest events', columns: columnsOf(group), rows, keyOf }),
  );
}
