import { h, type JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import type { Plot as PlotData } from '../api/common.ts';
import { formatTime } from '../texts/format.ts';
import { axisValues } from './axis.ts';
import { useTimeFormat } from './settings.ts';

const HEIGHT_PX = 176;
/** Space for the labels of the horizontal axis. */
const TIMES_PX = 28;
/** Space for the longest label of the vertical axis. */
const AXIS_PX = 64;
/** Rows of the table beside a plot. */
const TABLE_ROWS = 60;

interface PlotProps {
  readonly title: string;
  readonly plot: PlotData | null;
  readonly format: (value: number | null) => string;
}

/** Possible distances of the labels of the time axis. With less than a second, two would be the same. */
const TIME_STEPS_S = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200, 21_600, 86_400];

/**
 * Lines over time, with a legend that names the newest values or those under the pointer, and the same figures as a
 * table.
 */
export function Plot({ title, plot, format }: PlotProps): JSX.Element | null {
  const [pointed, setPointed] = useState<number | null>(null);
  const { isUtc, nowMs } = useTimeFormat();
  if (plot === null || plot.timesMs.length < 2) return null;
  const when = pointed === null ? '' : ` at ${formatTime(plot.timesMs[pointed], isUtc, nowMs)}`;
  return h(
    'section',
    { class: 'panel plot', 'aria-label': title },
    h('h2', null, title),
    h(
      'div',
      { class: 'legend' },
      plot.series.map(({ label, values }, at) =>
        h(
          'span',
          { key: label },
          h('span', { class: 'key', style: { background: `var(--plot-${at + 1})` } }),
          `${label}${when}: ${format(values.at(pointed ?? -1) ?? null)}`,
        ),
      ),
    ),
    h(Canvas, { plot, format, onPoint: setPointed }),
    h(Figures, { title, plot, format }),
  );
}

interface CanvasProps {
  readonly plot: PlotData;
  readonly format: PlotProps['format'];
  /** Gets the index of the time under the pointer; null when the pointer leaves. */
  readonly onPoint: (at: number | null) => void;
}

function Canvas({ plot, format, onPoint }: CanvasProps): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const drawn = useRef<uPlot | null>(null);
  const { isUtc } = useTimeFormat();
  const theme = useTheme();
  const labels = plot.series.map(({ label }) => label).join('\n');
  useEffect(() => {
    const element = place.current as HTMLDivElement;
    const made = new uPlot(optionsOf({ plot, format, onPoint }, isUtc, element), dataOf(plot), element);
    drawn.current = made;
    const resized = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT_PX }));
    resized.observe(element);
    return () => {
      resized.disconnect();
      made.destroy();
    };
  }, [labels, isUtc, theme]);
  useEffect(() => drawn.current?.setData(dataOf(plot)), [plot]);
  return h('div', { ref: place, class: 'canvas', 'aria-hidden': true });
}

function dataOf({ timesMs, series }: PlotData): uPlot.AlignedData {
  return [timesMs.map((ms) => ms / 1000), ...series.map(({ values }) => [...values])];
}

function optionsOf({ plot, format, onPoint }: CanvasProps, isUtc: boolean, element: HTMLElement): uPlot.Options {
  const line = colourOf(element, '--line');
  const axis = {
    stroke: colourOf(element, '--secondary'),
    font: '12px system-ui',
    grid: { stroke: line, width: 1 },
    ticks: { show: false },
  };
  return {
    width: element.clientWidth,
    height: HEIGHT_PX,
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? null)] },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(...axisValues(max))] } },
    tzDate: (seconds) => (isUtc ? uPlot.tzDate(new Date(seconds * 1000), 'Etc/UTC') : new Date(seconds * 1000)),
    axes: [
      { ...axis, size: TIMES_PX, space: 80, incrs: TIME_STEPS_S, values: (_plot, times) => labelsOf(times, isUtc) },
      {
        ...axis,
        size: AXIS_PX,
        splits: (_plot, _axis, _min, max) => axisValues(max),
        values: (_plot, values) => values.map((value) => format(value)),
      },
    ],
    series: [
      {},
      ...plot.series.map(({ label }, at) => ({
        label,
        stroke: colourOf(element, `--plot-${at + 1}`),
        fill: plot.series.length === 1 ? colourOf(element, '--plot-area') : 'transparent',
        width: 2,
        points: { show: false },
      })),
    ],
  };
}

/** Seconds only where two labels would be the same without them. */
function labelsOf(times: readonly number[], isUtc: boolean): string[] {
  const labels = times.map((time) => formatTime(time * 1000, isUtc, time * 1000));
  return labels.every((label) => label.endsWith(':00')) ? labels.map((label) => label.slice(0, -3)) : labels;
}

/** A canvas needs the colour itself, and not the name of a custom property. */
function colourOf(element: HTMLElement, property: string): string {
  element.style.color = `var(${property})`;
  const { color } = getComputedStyle(element);
  element.style.color = '';
  return color;
}

/** Changes when the colours of the page change. */
function useTheme(): string {
  const read = (): string => getComputedStyle(document.body).color;
  const [theme, setTheme] = useState(read);
  useEffect(() => {
    const onChange = (): void => setTheme(read());
    const system = matchMedia('(prefers-color-scheme: dark)');
    const chosen = new MutationObserver(onChange);
    system.addEventListener('change', onChange);
    chosen.observe(document.documentElement, { attributeFilter: ['data-theme'] });
    return () => {
      system.removeEventListener('change', onChange);
      chosen.disconnect();
    };
  }, []);
  return theme;
}

function Figures({ title, plot, format }: PlotProps & { readonly plot: PlotData }): JSX.Element {
  const [isOpen, setIsOpen] = useState(false);
  const { isUtc, nowMs } = useTimeFormat();
  const every = Math.ceil(plot.timesMs.length / TABLE_ROWS);
  const rows = plot.timesMs
    .flatMap((timeMs, at) => ((plot.timesMs.length - 1 - at) % every === 0 ? [{ timeMs, at }] : []))
    .reverse();
  return h(
    'details',
    { onToggle: (event: Event) => setIsOpen((event.currentTarget as HTMLDetailsElement).open) },
    h('summary', null, 'Figures'),
    isOpen
      ? h(
          'div',
          { class: 'scroll', tabIndex: 0, role: 'region', 'aria-label': `Figures: ${title}` },
          h(
            'table',
            null,
            h(
              'thead',
              null,
              h(
                'tr',
                null,
                h('th', { scope: 'col' }, 'Time'),
                plot.series.map(({ label }) => h('th', { key: label, scope: 'col', class: 'number' }, label)),
              ),
            ),
            h(
              'tbody',
              null,
              rows.map(({ timeMs, at }) =>
                h(
                  'tr',
                  { key: timeMs },
                  h('th', { scope: 'row' }, formatTime(timeMs, isUtc, nowMs)),
                  plot.series.map(({ label, values }) =>
                    h('td', { key: label, class: 'number' }, format(values[at] ?? null)),
                  ),
                ),
              ),
            ),
          ),
        )
      : null,
  );
}
