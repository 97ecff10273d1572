import { type ComponentChildren, h, type JSX } from 'preact';
import type { ScheduleRow } from '../../api/topics.ts';
import { formatDuration } from '../../texts/format.ts';
import { ScheduleButton } from '../actions/schedule.ts';
import { Head, Name, NameLink, NoneVisible, Status, Time, TimeTitle } from '../elements.ts';
import { type Column, Filter, List } from '../list.ts';
import type { ViewProps } from '../view.ts';

const COLUMNS: readonly Column<ScheduleRow>[] = [
  { id: 'name', title: 'Schedule', cell: ({ name }) => h(Name, { text: name }) },
  { id: 'topic', title: 'Topic', cell: ({ topic }) => h(NameLink, { page: 'topics', name: topic }) },
  {
    id: 'times',
    title: 'Times',
    sorts: false,
    cell: ({ times }) => h('span', { class: 'mono' }, h(Name, { text: times })),
  },
  { id: 'state', title: 'State', isText: true, cell: stateCell },
  { id: 'lastMs', title: h(TimeTitle, { text: 'Last' }), cell: ({ lastMs }) => h(Time, { ms: lastMs }) },
  { id: 'nextMs', title: h(TimeTitle, { text: 'Next' }), cell: ({ nextMs }) => h(Time, { ms: nextMs }) },
];

function stateCell({ state, overdueMs, problem }: ScheduleRow): ComponentChildren {
  const word = state === 'overdue' ? `overdue by ${formatDuration(overdueMs)}` : state;
  if (problem !== null) return [h(Status, { severity: 'warning' }, word), h('div', null, h(Name, { text: problem }))];
  return state === 'ended' || state === 'paused'
    ? word
    : h(Status, { severity: state === 'active' ? 'good' : 'warning' }, word);
}

export function SchedulesView({ place, ...props }: ViewProps<'schedules'>): JSX.Element {
  const { answer } = props;
  const actions: Column<ScheduleRow> = {
    id: 'actions',
    title: h('span', { class: 'hidden' }, 'Actions'),
    sorts: false,
    cell: (schedule) =>
      h(
        'div',
        { class: 'acts' },
        h(ScheduleButton, { ...props, schedule, change: schedule.state === 'paused' ? 'resume' : 'pause' }),
        h(ScheduleButton, { ...props, schedule, change: 'run' }),
        h(ScheduleButton, { ...props, schedule, change: 'remove' }),
      ),
  };
  return h(
    'div',
    { class: 'stack' },
    h(Head, { title: 'Schedules' }, answer.total === 0 ? null : h(Filter, { place, label: 'Filter by name or topic' })),
    h(
      'div',
      { class: 'panel' },
      h(List<ScheduleRow>, {
        caption: 'Schedules',
        columns: [...COLUMNS, actions],
        list: answer,
        keyOf: ({ topic, name, brokerName }) => `${topic} ${name} ${brokerName}`,
        empty: h(NoneVisible, {
          answer,
          rows: 'schedules',
          needs: 'a permission on their topics',
          title: 'There is no schedule yet',
          text: 'A schedule stores a message at the times of a cron pattern or an interval:',
          command: 'ledgermq schedule set nightly --topic cleanup --cron "0 5 * * *"',
        }),
      }),
    ),
  );
}
