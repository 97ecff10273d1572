import { h, type JSX } from 'preact';
import type { JobState } from '../../../client/results/job-state.ts';
import type { ConsumedBy } from '../../api/messages.ts';
import { formatTime } from '../../texts/format.ts';
import { jobDetails, stateText } from '../../texts/job-texts.ts';
import { UNASKED_GROUPS } from '../../texts/missed-texts.ts';
import { SkipOneButton } from '../actions/skip-one.ts';
import { Empty, Link, Name, NameLink, type Severity, Status } from '../elements.ts';
import { type Column, Table } from '../list.ts';
import { useTimeFormat } from '../settings.ts';
import type { ViewProps } from '../view.ts';
import { NoReaders } from './readers.ts';

const SEVERITIES: { readonly [State in JobState['state']]?: Severity } = {
  finished: 'good',
  retrying: 'warning',
  expired: 'warning',
  deadLetter: 'bad',
};

/**
 * What has become of a message in each consumer group. Where the brokers cannot tell, it shows how far the group has
 * committed.
 */
export function MessageGroups({
  answer,
  refresh,
  notify,
}: Pick<ViewProps<'message'>, 'answer' | 'refresh' | 'notify'>): JSX.Element {
  const { message, knowsGroups, jobs } = answer;
  const { isUtc, nowMs } = useTimeFormat();
  const rows = statesOf(jobs?.groups ?? [], message.consumers);
  if (rows.length === 0)
    return knowsGroups
      ? h(NoReaders, { answer })
      : h(Empty, { title: 'The groups that read this topic are not known yet' });
  const detailsOf = ({ group, job }: GroupState): JSX.Element =>
    h(
      'div',
      { class: 'state' },
      job === undefined ? null : h(Name, { text: jobDetails(job, (ms) => formatTime(ms, isUtc, nowMs)) }),
      job?.waitsFor === undefined
        ? null
        : h(Link, { path: ['message'], query: { id: job.waitsFor.next.msgId } }, 'Show that job'),
      isNext(message.consumers.find((consumer) => consumer.group === group))
        ? h(SkipOneButton, { answer, group, message, refresh, notify, isSmall: true })
        : null,
    );
  const columns: readonly Column<GroupState>[] = [
    { id: 'group', title: 'Group', cell: ({ group }) => h(NameLink, { page: 'groups', name: group }) },
    { id: 'state', title: 'State', cell: ({ state }) => state },
    { id: 'details', title: 'Details', isText: true, cell: detailsOf },
  ];
  return h(
    'div',
    null,
    h(Table<GroupState>, { caption: 'Consumer groups', columns, rows, keyOf: ({ group }) => group }),
    jobs?.hasMore === true
      ? h('div', { class: 'more' }, 'Further groups read this topic: ledgermq message status --group')
      : null,
    jobs === undefined && !knowsGroups ? h('div', { class: 'more' }, UNASKED_GROUPS) : null,
  );
}

interface GroupState {
  readonly group: string;
  readonly state: JSX.Element | string;
  readonly job?: JobState;
}

/** The state of a message in each group. An offset alone cannot tell whether a job has succeeded, or still waits. */
export function statesOf(jobs: readonly JobState[], consumers: readonly ConsumedBy[]): GroupState[] {
  const others = consumers.filter(({ group }) => jobs.every((job) => job.group !== group));
  return [
    ...jobs.map((job) => ({ group: job.group, state: h(State, { job }), job })),
    ...others.map(({ group, state }) => ({ group, state: state === 'waiting' ? 'not committed' : state })),
  ];
}

export function State({ job }: { readonly job: JobState }): JSX.Element {
  const { group, state, letter, isPassed } = job;
  const text = stateText(job);
  const severity = isPassed === true ? undefined : SEVERITIES[state];
  const label =
    letter === undefined
      ? text
      : h(Link, { path: ['dead-letters', group, letter.brokerName, String(letter.offset)] }, text);
  return severity === undefined ? h('span', null, label) : h(Status, { severity }, label);
}

/** Only the next message of a queue can be skipped by itself. */
function isNext(consumer: ConsumedBy | undefined): boolean {
  return consumer?.state === 'waiting' && consumer.before === 0;
}
