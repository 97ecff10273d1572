import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { TimesRow } from '../../api/jobs.ts';
import { formatCount, formatDuration, shellWord } from '../../texts/format.ts';
import { missedText } from '../../texts/missed-texts.ts';
import { jobTimeText } from '../../texts/time-texts.ts';
import { Failed } from '../dialog.ts';
import { Empty, Label, Link } from '../elements.ts';
import { useFeed } from '../feed.ts';
import { type Column, Table } from '../list.ts';

/** The server reads thousands of jobs for it. */
const REFRESH_MS = 60_000;
const FIGURES = { median: 'median', p95: '95 %', max: 'longest' } as const;

const columnsOf = (time: 'waitedMs' | 'durationMs', title: string): Column<TimesRow>[] =>
  (['median', 'p95', 'max'] as const).map((figure) => ({
    id: `${time} ${figure}`,
    title: `${title}, ${FIGURES[figure]}`,
    isNumber: true,
    isMinor: figure === 'max',
    cell: (row) => jobTimeText(row[time][figure]),
  }));

const COLUMNS: readonly Column<TimesRow>[] = [
  { id: 'jobs', title: 'Jobs', isNumber: true, cell: ({ jobs }) => formatCount(jobs) },
  ...columnsOf('waitedMs', 'Waited'),
  ...columnsOf('durationMs', 'Ran'),
];

interface TimesProps {
  readonly group: string;
  readonly topic: string;
  /** Of the queue's page. */
  readonly path: readonly string[];
}

/** How long the last finished jobs of each tag have waited and run. A tag leads to its jobs. */
export function Times({ group, topic, path }: TimesProps): JSX.Element {
  const subject = `${group} ${topic}`;
  const { answer, error } = useFeed({ page: 'times', subject, query: { group, topic }, everyMs: REFRESH_MS }, subject);
  if (answer === null) return h('div', { class: 'pad secondary' }, error === null ? 'Loading …' : h(Failed, { error }));

  const { isReadable, nowMs, sinceMs, jobs, tagCount, rows, failed } = answer;
  if (!isReadable)
    return h(Empty, {
      title: 'You may not read these jobs',
      text: `Their tags need a login with the permission Sub on ${topic}.`,
      command: `ledgermq group times ${shellWord(group)} --topic ${shellWord(topic)}`,
    });

  const problem = error === null ? failed.length > 0 && missedText(failed) : h(Failed, { error });
  const notice = problem && h('div', { class: 'pad warning' }, problem);
  if (sinceMs === null) return notice || h(Empty, { title: 'The log has no finished job' });

  const tagColumn: Column<TimesRow> = {
    id: 'tag',
    title: 'Tag',
    cell: ({ tag }) =>
      tag === null
        ? h('span', { class: 'secondary' }, 'no tag')
        : h(Link, { path, query: { topic, state: 'finished', tag } }, h(Label, { text: tag })),
  };
  const extent = `${counted(jobs, 'job')} that finished in the last ${formatDuration(Math.max(1_000, nowMs - sinceMs))}`;
  const tags = rows.length < tagCount ? `. The ${rows.length} most frequent of ${formatCount(tagCount)} tags` : '';
  return h(
    'div',
    null,
    notice,
    h(Table<TimesRow>, {
      caption: 'Times by tag',
      columns: [tagColumn, ...COLUMNS],
      rows,
      keyOf: ({ tag }) => tag ?? '',
    }),
    h('div', { class: 'more' }, extent + tags),
  );
}
