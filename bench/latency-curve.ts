/** Latency over rate, as a table and as a picture. */
import { figure, markdownTable, type Range, rangeText } from './ranges.ts';

/** The latency of one peer at one steady rate. */
export interface Latency {
  readonly peer: string;
  readonly rate: number;
  readonly p50Ms: Range;
  readonly p99Ms: Range;
}

const TITLES: Readonly<Record<string, string>> = {
  ledgermq: 'LedgerMQ, stream',
  'ledgermq-worker': 'LedgerMQ, worker',
  'nats-synced': 'NATS',
  'nats-go-synced': 'NATS, Go client',
  'bullmq-synced': 'BullMQ, no replicas',
  'kafka-synced': 'Kafka',
  'rocketmq-synced': 'RocketMQ, no replicas',
};
/** Okabe and Ito's colours, which colour-blind readers can tell apart. */
const COLOURS = ['#0072b2', '#56b4e9', '#d55e00', '#009e73', '#e69f00', '#cc79a7', '#000000'];
const PANELS = [
  ['p50Ms', 'median (p50)'],
  ['p99Ms', 'p99'],
] as const;
/** In pixels. Each panel has the left margin. */
const PLOT = { left: 70, top: 40, width: 340, height: 260, inset: 20 } as const;
const LEGEND = { top: PLOT.top + PLOT.height + 70, columns: 4, width: 195, height: 20 } as const;
const WIDTH = PANELS.length * (PLOT.left + PLOT.width) + 20;

const titleOf = (peer: string): string => TITLES[peer] ?? peer;
const timeText = (ms: number): string => (ms < 1_000 ? `${figure(ms)} ms` : `${figure(ms / 1_000)} s`);
const ratesOf = (points: readonly Latency[]): number[] =>
  [...new Set(points.map(({ rate }) => rate))].sort((a, b) => a - b);

/** Ours come first. */
function peersOf(points: readonly Latency[]): string[] {
  const peers = [...new Set(points.map(({ peer }) => peer))].sort();
  return [
    ...peers.filter((peer) => peer.startsWith('ledgermq')),
    ...peers.filter((peer) => !peer.startsWith('ledgermq')),
  ];
}

/** Empty with fewer than two rates. */
export function latencyTable(points: readonly Latency[]): string {
  const [rates, peers] = [ratesOf(points), peersOf(points)];
  const cellOf = (peer: string, rate: number): string => {
    const point = points.find((each) => each.peer === peer && each.rate === rate);
    return point === undefined ? '–' : `${rangeText(point.p50Ms)}; ${rangeText(point.p99Ms)}`;
  };
  const rows = rates.map((rate) => [rate.toLocaleString('en'), ...peers.map((peer) => cellOf(peer, rate))]);
  return rates.length < 2 ? '' : markdownTable(['messages a second: p50; p99 in ms', ...peers.map(titleOf)], rows);
}

/** Maps values to pixels. */
const logScale =
  (low: number, high: number, from: number, to: number) =>
  (value: number): number =>
    Math.round(from + ((to - from) * Math.log(value / low)) / Math.log(high / low));

const text = (x: number, y: number, anchor: 'start' | 'middle' | 'end', words: string): string =>
  `<text x="${x}" y="${y}" text-anchor="${anchor}">${words.replace(/[&<>]/g, (sign) => `&#${sign.charCodeAt(0)};`)}</text>`;

/** Colours repeat with dashes. */
const strokeOf = (at: number): string =>
  `stroke="${COLOURS[at % COLOURS.length]}" stroke-width="2"${at < COLOURS.length ? '' : ' stroke-dasharray="5 3"'}`;

/** Both panels have the same axes, so that they can be compared. */
function panel(points: readonly Latency[], number: number): string[] {
  const [field, title] = PANELS[number] as (typeof PANELS)[number];
  const left = PLOT.left + number * (PLOT.left + PLOT.width);
  const [right, bottom, middle] = [left + PLOT.width, PLOT.top + PLOT.height, left + PLOT.width / 2];
  const rates = ratesOf(points);
  const lowest = Math.floor(Math.log10(Math.min(...points.map(({ p50Ms }) => p50Ms.min))));
  const highest = Math.floor(Math.log10(Math.max(...points.map(({ p99Ms }) => p99Ms.max)))) + 1;
  const x = logScale(rates[0] as number, rates.at(-1) as number, left + PLOT.inset, right - PLOT.inset);
  const y = logScale(10 ** lowest, 10 ** highest, bottom, PLOT.top);
  const decades = Array.from({ length: highest - lowest + 1 }, (_, at) => 10 ** (lowest + at));
  const curves = peersOf(points).flatMap((peer, at) => {
    const own = points.filter((point) => point.peer === peer).sort((a, b) => a.rate - b.rate);
    return [
      `<g ${strokeOf(at)} fill="#fff">`,
      `<polyline fill="none" points="${own.map((point) => `${x(point.rate)},${y(point[field].median)}`).join(' ')}"/>`,
      ...own.map(
        ({ rate, [field]: { min, max } }) =>
          `<path stroke-width="1" d="M${x(rate) - 4} ${y(min)}h8m-4 0V${y(max)}m-4 0h8"/>`,
      ),
      ...own.map((point) => `<circle cx="${x(point.rate)}" cy="${y(point[field].median)}" r="3"/>`),
      '</g>',
    ];
  });
  return [
    text(middle, PLOT.top - 16, 'middle', `From send() to the handler: ${title}`),
    ...decades.map(
      (ms) => `<path stroke="#ddd" d="M${left} ${y(ms)}H${right}"/>${text(left - 6, y(ms) + 4, 'end', timeText(ms))}`,
    ),
    ...rates.map((rate) => text(x(rate), bottom + 18, 'middle', rate.toLocaleString('en'))),
    text(middle, bottom + 38, 'middle', 'messages a second'),
    ...curves,
  ];
}

/**
 * An SVG with logarithmic axes. A point is the median of the rounds, and its bar their range.
 * @throws with fewer than two rates
 */
export function latencyPicture(points: readonly Latency[]): string {
  if (ratesOf(points).length < 2)
    throw new Error("a curve needs at least two rates: measure rows like ROWS='e2e-200 e2e-1000'");
  const peers = peersOf(points);
  const legend = peers.map((peer, at) => {
    const [x, y] = [
      PLOT.left + (at % LEGEND.columns) * LEGEND.width,
      LEGEND.top + Math.floor(at / LEGEND.columns) * LEGEND.height,
    ];
    return `<path ${strokeOf(at)} d="M${x} ${y - 4}h22"/>${text(x + 28, y, 'start', titleOf(peer))}`;
  });
  const height = LEGEND.top + Math.ceil(peers.length / LEGEND.columns) * LEGEND.height;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="12">`,
    '<title>Latency over rate. Each point is the median of the rounds, and its bar is their range.</title>',
    // Pages with a dark theme would hide the text.
    '<rect width="100%" height="100%" fill="#fff"/>',
    ...PANELS.flatMap((_, number) => panel(points, number)),
    ...legend,
    '</svg>\n',
  ].join('\n');
}
