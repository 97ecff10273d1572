import type { Schedule } from '../../client/admin/schedule-types.ts';
import type { ScheduleRow, SchedulesPage } from '../api/topics.ts';
import type { Finding } from '../diagnosis/finding.ts';
import { type Query, rowsOf } from '../rows.ts';
import { answerOf, type Sources } from '../sources.ts';
import { problemOf, stateOf, timesText } from '../texts/schedule-texts.ts';

export async function schedulesPage(sources: Sources, query: Query): Promise<SchedulesPage> {
  const list = await sources.lists.schedules.get();
  const rows = list.value.schedules.map((schedule): ScheduleRow => {
    const { name, topic, brokerName, lastDueAtMs: lastMs, nextDueAtMs, overdueMs } = schedule;
    const texts = { times: timesText(schedule), state: stateOf(schedule), problem: problemOf(schedule) };
    return { name, topic, brokerName, ...texts, lastMs, nextMs: nextDueAtMs[0] ?? null, overdueMs };
  });
  const sorts = { nextMs: 'asc', name: 'asc', topic: 'asc', state: 'asc', lastMs: 'desc' } as const;
  return {
    ...answerOf(sources, [list], list.value.failed),
    ...rowsOf(rows, query, sorts, ({ name, topic, state }) => [name, topic, state]),
  };
}

/** One problem for each topic: what holds up a schedule holds up its neighbours, too. */
export function scheduleProblems(overdue: readonly Schedule[]): Finding[] {
  return [...Map.groupBy(overdue, ({ topic }) => topic)].map(([topic, all]) => {
    const worst = all.reduce((a, b) => (b.overdueMs > a.overdueMs ? b : a));
    const others = all.length > 1 ? ` and ${all.length - 1} more` : '';
    const cause = problemOf(worst) ?? `the leader of broker group ${worst.brokerName} does not store it; see its log`;
    return {
      kind: 'scheduleOverdue',
      severity: 'warning',
      title: 'Schedule overdue',
      object: topic,
      link: { page: 'schedules', name: topic },
      forMs: worst.overdueMs,
      remedy: `${worst.name}${others}: ${cause}.`,
    };
  });
}
