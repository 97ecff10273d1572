import { HISTORY_STEP_MS, type NotedPace, RETRIES_WINDOW_MS } from '../../protocol/operations/history.ts';
import type { JobCounts } from './broker-counters.ts';
import type { Progress } from './flows.ts';
import { Series } from './series.ts';

/** The growth of a counter in each step. */
class Increases {
  readonly series = new Series();
  total = 0;

  note(step: number, total: number): void {
    this.series.add(step, total - this.total);
    this.total = total;
  }
}

const JOB_FIGURES = {
  started: ({ waitSeconds }: JobCounts): number => waitSeconds.count,
  waitMs: ({ waitSeconds }: JobCounts): number => waitSeconds.sum * 1_000,
  handled: ({ handlingSeconds }: JobCounts): number => handlingSeconds.count,
  handlingMs: ({ handlingSeconds }: JobCounts): number => handlingSeconds.sum * 1_000,
  retried: ({ retries }: JobCounts): number => retries,
} as const;
type JobFigure = keyof typeof JOB_FIGURES;

/** The last hour of one consumer group: 2 KB of rates, and 5 KB more once this replica has served its pops. */
export class RecentPace {
  readonly #arrived = new Series();
  readonly #finished = new Series();
  readonly #jobs = new Map<JobFigure, Increases>();
  #last: { readonly progress: Progress; readonly atMs: number } | null = null;

  /** @param atMs monotonic */
  note(step: number, atMs: number, progress: Progress, jobs: JobCounts | undefined): void {
    const last = this.#last;
    this.#last = { progress, atMs };
    const flow = last === null ? null : progress.since(last.progress);
    if (last !== null && flow !== null) {
      this.#arrived.add(step, (flow.arrived * 1_000) / (atMs - last.atMs));
      this.#finished.add(step, (flow.ended * 1_000) / (atMs - last.atMs));
    }
    if (jobs === undefined) return;
    for (const figure of Object.keys(JOB_FIGURES) as JobFigure[]) {
      const increases = this.#jobs.getOrInsertComputed(figure, () => new Increases());
      increases.note(step, JOB_FIGURES[figure](jobs));
    }
  }

  read(step: number, jobs: JobCounts | undefined): NotedPace {
    const of = (figure: JobFigure): number[] => this.#jobs.get(figure)?.series.upTo(step) ?? [];
    const noted = of('retried').slice(-RETRIES_WINDOW_MS / HISTORY_STEP_MS);
    const sinceLastStep = (jobs?.retries ?? 0) - (this.#jobs.get('retried')?.total ?? 0);
    return {
      arrivedPerS: this.#arrived.upTo(step),
      finishedPerS: this.#finished.upTo(step),
      started: of('started'),
      waitMs: of('waitMs'),
      handled: of('handled'),
      handlingMs: of('handlingMs'),
      retries: [...noted, sinceLastStep].reduce((sum, count) => sum + Math.max(0, count), 0),
    };
  }
}
