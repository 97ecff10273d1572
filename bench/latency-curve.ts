import { grouped } from '../src/cli/output/output.ts';

/** The latency of one peer at one steady rate. */
export interface Latency {
  readonly peer: string;
  readonly rate: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** The values of the lines within a power of ten. They are about equally far apart on a logarithmic scale. */
const STEPS = [1, 1.5, 2, 3, 5, 7];
const LABEL_WIDTH = 9;
const COLUMN_WIDTH = 12;

const lineOf = (latencyMs: number): number => Math.round(Math.log10(latencyMs) * STEPS.length);

/** Line 0 is 1 ms. */
function latencyOf(line: number): number {
  const decade = Math.floor(line / STEPS.length);
  return Number(`${STEPS[line - decade * STEPS.length]}e${decade}`);
}

/** `ledgermq` is the stream. */
function signOf(peer: string): string {
  if (peer.startsWith('ledgermq')) return peer === 'ledgermq' ? 'S' : 'W';
  const letter = peer.startsWith('nats-go') ? 'g' : peer.charAt(0);
  return peer.endsWith('-synced') ? letter.toUpperCase() : letter;
}

/** Latency over rate, as a Markdown table and a plot of the medians. Empty with fewer than two rates. */
export function latencyCurve(all: readonly Latency[]): string {
  const points = all.filter(({ p50Ms }) => p50Ms > 0);
  const rates = [...new Set(points.map(({ rate }) => rate))].sort((a, b) => a - b);
  const peers = [...new Set(points.map(({ peer }) => peer))].sort();
  if (rates.length < 2) return '';
  const pointOf = (peer: string, rate: number): Latency | undefined => points.find((point) => point.peer === peer && point.rate === rate);
  const cellOf = (point: Latency | undefined): string =>
    point === undefined ? '–' : `${point.p50Ms.toFixed(1)}, ${point.p99Ms.toFixed(1)}`;
  const table = [
    ['messages/s; p50, p99 in ms', ...peers.map((peer) => `${peer} (${signOf(peer)})`)],
    ['---', ...peers.map(() => '---')],
    ...rates.map((rate) => [grouped(rate), ...peers.map((peer) => cellOf(pointOf(peer, rate)))]),
  ].map((cells) => `| ${cells.join(' | ')} |`);

  const lines = points.map(({ p50Ms }) => lineOf(p50Ms));
  const plot: string[] = [];
  for (let line = Math.max(...lines); line >= Math.min(...lines); line--) {
    const signAt = (peer: string, rate: number): string => (lineOf(pointOf(peer, rate)?.p50Ms ?? 0) === line ? signOf(peer) : ' ');
    const columns = rates.map((rate) =>
      peers
        .map((peer) => signAt(peer, rate))
        .join('')
        .padStart(COLUMN_WIDTH),
    );
    plot.push(`${`${latencyOf(line)} ms`.padStart(LABEL_WIDTH)} |${columns.join('')}`.trimEnd());
  }
  const margin = ' '.repeat(LABEL_WIDTH + 1);
  plot.push(`${margin}+${'-'.repeat(COLUMN_WIDTH * rates.length)}`);
  plot.push(`${margin} ${rates.map((rate) => grouped(rate).padStart(COLUMN_WIDTH)).join('')} messages/s`);
  return ['', ...table, '', '```text', ...plot, '```', ''].join('\n');
}
