import { h, type JSX } from 'preact';
import type { JobState } from '../../../client/results/job-state.ts';
import type { JobFailure } from '../../../protocol/operations/jobs.ts';
import { formatTime } from '../../texts/format.ts';
import { awaitedText, jobDetails, progressOf } from '../../texts/job-texts.ts';
import { DownloadButton } from '../actions/download.ts';
import { JobButtons } from '../actions/jobs.ts';
import { addressOf } from '../address.ts';
import { type Facts, FactsAndContent, Preformatted } from '../content.ts';
import { Head, Link, Name, Panel, Time, TimeTitle } from '../elements.ts';
import { type Column, Table } from '../list.ts';
import { goTo } from '../navigation.ts';
import { Progress } from '../progress.ts';
import { useTimeFormat } from '../settings.ts';
import type { ViewProps } from '../view.ts';
import { Parts } from './job-parts.ts';
import { MessageGroups, State } from './message-groups.ts';

interface JobProps extends ViewProps<'message'> {
  readonly job: JobState;
  readonly facts: Facts;
}

/** The last error may be known without its time: that of a dead letter, and one from before feature level 11. */
type Failure = Omit<JobFailure, 'timeMs'> & { readonly timeMs: number | null };

const FAILURES: readonly Column<Failure>[] = [
  {
    id: 'timeMs',
    title: h(TimeTitle, { text: 'Failed' }),
    cell: ({ timeMs }) => (timeMs === null ? 'last' : h(Time, { ms: timeMs })),
  },
  { id: 'worker', title: 'Worker', cell: ({ worker }) => h(Name, { text: worker }) },
  { id: 'reason', title: 'Error', isText: true, cell: ({ reason }) => h(Name, { text: reason }) },
];

/** A message as its job queue sees it. */
export function JobView(props: JobProps): JSX.Element {
  const { answer, place, job, facts } = props;
  const { group, waitsFor } = job;
  const { msgId } = answer.message;
  const { isUtc, nowMs } = useTimeFormat();
  const { progress, result, reason: _, ...brief } = job;
  const details = jobDetails(job.state === 'unknown' ? job : brief, (ms) => formatTime(ms, isUtc, nowMs), 'job');
  const failures = failuresOf(job, answer.job?.failures ?? []);
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      { title: 'Job', above: { title: group, path: ['jobs', group] } },
      h(DownloadButton, { label: 'Download', path: 'body', query: place.query, fileName: msgId }),
      h(Acts, props),
    ),
    answer.newerCopy !== undefined &&
      h(
        'div',
        { class: 'strip' },
        h('span', null, 'This job was stored again, such as by a replay. The state may be that of the newer copy.'),
        h(Link, { path: ['message'], query: { ...answer.newerCopy, group } }, 'Show the newer copy'),
      ),
    h(
      'div',
      { class: 'strip calm' },
      h('strong', null, h(State, { job })),
      job.state !== 'finished' && h(Name, { text: waitsFor === undefined ? details : `for ${awaitedText(waitsFor)}` }),
    ),
    (result !== undefined || progress !== undefined) &&
      h('div', { class: 'beside' }, h(Note, { title: 'Result', value: result }), h(ProgressNote, { value: progress })),
    answer.hasParts && h(Parts, { key: msgId, id: msgId, group, waitsFor }),
    failures.length > 0 &&
      h(
        Panel,
        { title: 'Failed attempts' },
        h(Table<Failure>, {
          caption: 'Failed attempts',
          columns: FAILURES,
          rows: failures,
          keyOf: ({ timeMs }) => String(timeMs),
        }),
      ),
    h(FactsAndContent, { facts, content: answer.content }),
    (answer.jobs?.groups.length ?? 0) > 1 && h('div', { class: 'panel' }, h(MessageGroups, props)),
  );
}

function failuresOf({ state, reason, consumer = '' }: JobState, retried: readonly JobFailure[]): readonly Failure[] {
  const isListed = reason === undefined || state === 'unknown' || (state === 'retrying' && retried.length > 0);
  return isListed ? retried : [{ timeMs: null, worker: consumer, reason }, ...retried];
}

function Note({ title, value }: { readonly title: string; readonly value: unknown }): JSX.Element | null {
  return value === undefined
    ? null
    : h(Panel, { title }, h(Preformatted, { title, text: JSON.stringify(value, null, 2) }));
}

/** A bar, with the further fields of the value below it. */
function ProgressNote({ value }: { readonly value: unknown }): JSX.Element {
  const title = 'Progress';
  const progress = progressOf(value ?? null);
  if (typeof progress === 'string') return h(Note, { title, value });

  const { done: _done, total: _total, ...others } = value as Readonly<Record<string, unknown>>;
  return h(
    Panel,
    { title },
    h('div', { class: 'pad' }, h(Progress, { progress })),
    Object.keys(others).length > 0 && h(Preformatted, { title, text: JSON.stringify(others, null, 2) }),
  );
}

function Acts({
  answer,
  job: { group, state, letter, reason, dueAtMs },
  refresh,
  notify,
}: JobProps): JSX.Element | null {
  const { message } = answer;
  if (letter !== undefined)
    return h(
      'a',
      { class: 'button', href: addressOf(['dead-letters', group, letter.brokerName, String(letter.offset)]) },
      'Edit or replay',
    );
  // The buttons go by the id, and would act on a copy that this page does not show.
  if (answer.newerCopy !== undefined) return null;
  if (state !== 'waiting' && state !== 'retrying' && state !== 'delayed' && state !== 'inProgress') return null;
  const job = { ...message, reason: reason ?? null, dueMs: dueAtMs ?? null };
  return h(JobButtons, {
    group,
    answer: { ...answer, topic: message.topic, state },
    job,
    refresh,
    notify,
    leave: () => goTo(['jobs', group]),
    isSmall: false,
  });
}
