import { h, type JSX } from 'preact';
import type { Plot as PlotData } from '../../api/common.ts';
import type { GroupPage } from '../../api/groups.ts';
import { formatCount, formatDuration, formatRate } from '../../texts/format.ts';
import { Plot } from '../plot.ts';

interface PaceProps {
  readonly page: GroupPage;
}

export function PacePlots({ page: { history, rates, times, pop } }: PaceProps): JSX.Element | null {
  if ([history, rates, times].every((plot) => (plot?.timesMs.length ?? 0) < 2)) return null;
  return h(
    'div',
    { class: 'plots' },
    h(Plot, { title: pop === null ? 'Lag' : 'Unfinished jobs', plot: history, format: formatCount }),
    h(Plot, { title: pop === null ? 'Messages per second' : 'Jobs per second', plot: rates, format: formatRate }),
    h(Plot, { title: pop === null ? 'Wait of a new message' : 'Time of a job', ...inOneUnit(times) }),
  );
}

const UNITS = [
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const;

/** The labels of an axis are round numbers of one unit. Shorter times keep their own unit in the legend. */
function inOneUnit(plot: PlotData | null): Pick<Parameters<typeof Plot>[0], 'plot' | 'format'> {
  const longestMs = Math.max(0, ...(plot?.series ?? []).flatMap(({ values }) => values.map((ms) => ms ?? 0)));
  const [unit, unitMs] = UNITS.find(([, ms]) => longestMs >= 3 * ms) ?? ['ms', 1];
  const series =
    plot?.series.map(({ label, values }) => ({ label, values: values.map((ms) => ms && ms / unitMs) })) ?? [];
  return {
    plot: plot && { ...plot, series },
    format: (value) =>
      value === null || (value > 0 && value < 1)
        ? formatDuration(value && value * unitMs)
        : `${formatRate(value)} ${unit}`,
  };
}
