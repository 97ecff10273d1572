import { h, type JSX } from 'preact';
import type { JobState } from '../../../client/results/job-state.ts';
import { formatTime } from '../../texts/format.ts';
import { awaitedText, jobDetails, progressOf } from '../../texts/job-texts.ts';
import { DownloadButton } from '../actions/download.ts';
import { JobButtons } from '../actions/jobs.ts';
import { addressOf } from '../address.ts';
import { type Facts, FactsAndContent, Preformatted } from '../content.ts';
import { Head, Link, Name, Panel } from '../elements.ts';
import { goTo } from '../navigation.ts';
import { Progress } from '../progress.ts';
import { useTimeFormat } from '../settings.ts';
import type { ViewProps } from '../view.ts';
import { Timeline } from './job-history.ts';
import { Parts } from './job-parts.ts';
import { MessageGroups, State } from './message-groups.ts';

interface JobProps extends ViewProps<'message'> {
  readonly job: JobState;
  readonly facts: Facts;
}

const PAUSES = {
  queue: 'Its queue is paused, so the job does not start until that pause ends.',
  key: 'Its ordering key is paused, so the job does not start until that key is resumed.',
} as const;

/** A message as its job queue sees it. */
export function JobView(props: JobProps): JSX.Element {
  const { answer, place, job, facts } = props;
  const { group, waitsFor } = job;
  const { msgId } = answer.message;
  const { isUtc, nowMs } = useTimeFormat();
  const { progress, result, reason: _, ...brief } = job;
  const details = jobDetails(job.state === 'unknown' ? job : brief, (ms) => formatTime(ms, isUtc, nowMs), 'job');
  const { history, pausedBy } = answer.job ?? {};
  // A job can outlive its events. The details of an unknown state have their reason already.
  const isErrorShown = job.state === 'unknown' || history?.events.some(({ reason }) => reason === job.reason);
  const lastError = isErrorShown ? undefined : job.reason;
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
    pausedBy !== undefined &&
      h(
        'div',
        { class: 'strip' },
        h('span', null, PAUSES[pausedBy]),
        h(Link, { path: ['jobs', group] }, 'Show the queue'),
      ),
    (result !== undefined || progress !== undefined) &&
      h('div', { class: 'beside' }, h(Note, { title: 'Result', value: result }), h(ProgressNote, { value: progress })),
    answer.hasParts && h(Parts, { key: msgId, id: msgId, group, waitsFor }),
    lastError !== undefined &&
      h(Panel, { title: 'Last error' }, h(Preformatted, { title: 'Last error', text: lastError })),
    history !== undefined && h(Timeline, { key: `history ${msgId}`, history }),
    h(FactsAndContent, { facts, content: answer.content }),
    (answer.jobs?.groups.length ?? 0) > 1 && h('div', { class: 'panel' }, h(MessageGroups, props)),
  );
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
  const isUnfinished = state === 'waiting' || state === 'retrying' || state === 'delayed' || state === 'inProgress';
  if (!isUnfinished && state !== 'finished') return null;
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
