/**
 * Measures long turns of the event loop. Builds states as large as the limits allow, in one process and without a disk, and prints for each
 * kind of work the processor time of its longest piece that cannot be interrupted. That includes collections of garbage in the piece.
 * The figure is the median of several runs. The kernel may count a thread's time in steps of up to 4 ms.
 *
 * The flags are those of a replica. Without them, collections of the young generation take much longer.
 *
 * `without_full_gc_ms` leaves out the pieces in which a full collection paused the thread. To see what the work itself costs, make these
 * pauses rare and leave the collector no steps between them: --initial-old-space-size=3000 --no-incremental-marking.
 *
 *   node --initial-old-space-size=128 --max-semi-space-size=1 bench/turns.ts [--only REGEXP] [--runs 3] [--list]
 */
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { median } from './medians.ts';
import { WORKS } from './turns/cases.ts';
import { Stopwatch, sum } from './turns/stopwatch.ts';

const { values } = parseArgs({
  options: { only: { type: 'string', default: '' }, runs: { type: 'string', default: '3' }, list: { type: 'boolean', default: false } },
});
const runs = Number(values.runs);
if (!Number.isInteger(runs) || runs < 1) throw new Error(`--runs: ${values.runs} is not a whole number above 0`);
const selected = Object.entries(WORKS).filter(([name]) => new RegExp(values.only).test(name));
if (selected.length === 0) throw new Error(`--only ${values.only} matches no case; --list prints their names`);

/** When the full collections began, by performance.now(). */
const fullGcsAt: number[] = [];
new PerformanceObserver((list) => {
  for (const entry of list.getEntries()) {
    const { detail } = entry as unknown as { detail: { kind: number } };
    if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) fullGcsAt.push(entry.startTime);
  }
}).observe({ entryTypes: ['gc'] });
const hasFullGc = ([from, to]: [number, number]): boolean => fullGcsAt.some((at) => at >= from && at <= to);

for (const [name, build] of selected) {
  if (values.list) {
    console.log(name);
    continue;
  }
  Object.assign(globalThis, { measuredWork: null });
  const work = build();
  // V8 marks what only the stack refers to in the final pause of a collection, and everything else before it. A replica's state is reachable
  // from its timers and sockets, so this state must be reachable without the stack, too.
  Object.assign(globalThis, { measuredWork: work });
  const watches: Stopwatch[] = [];
  for (let run = 0; run < runs; run++) {
    await nextTurn();
    const watch = new Stopwatch();
    await work(watch, run);
    watch.end();
    watches.push(watch);
  }
  // Node records a collection in the next turn, and notifies observers in the one after it.
  for (let turn = 0; turn < 3; turn++) await nextTurn();
  const of = (figure: (watch: Stopwatch) => number): number => Math.round(median(watches.map(figure)));
  const line = {
    work: name,
    longest_ms: of(({ piecesMs }) => Math.max(...piecesMs)),
    without_full_gc_ms: of(({ piecesMs, spans }) => Math.max(0, ...piecesMs.filter((_, at) => !hasFullGc(spans[at] as [number, number])))),
    last_ms: of(({ piecesMs }) => piecesMs.at(-1) ?? 0),
    entries_wait_ms: of(({ piecesMs, waitedFor }) => sum(piecesMs.slice(0, waitedFor))),
    total_ms: of(({ piecesMs }) => sum(piecesMs)),
    pieces: of(({ piecesMs }) => piecesMs.length),
  };
  console.log(JSON.stringify(line));
}
