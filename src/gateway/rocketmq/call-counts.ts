import type { Clock } from '../../io/clock.ts';
import { BucketCounts } from '../../metrics/bucket-counts.ts';
import { METRICS } from '../../metrics/definitions.ts';
import type { CallTimes } from './gateway-counts.ts';

/** Counts the finished calls of a gateway. There are few methods and codes, so the counts are bounded. */
export class CallCounts {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #byMethod = new Map<string, Map<string, BucketCounts>>();

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  nowMs(): number {
    return this.#clock.monotonicMs();
  }

  read(): CallTimes[] {
    return [...this.#byMethod].flatMap(([method, byCode]) =>
      [...byCode].map(([code, times]) => ({ method, code, times })),
    );
  }

  count(method: string, code: string, startedMs: number): void {
    let byCode = this.#byMethod.get(method);
    if (byCode === undefined) {
      byCode = new Map();
      this.#byMethod.set(method, byCode);
    }
    let times = byCode.get(code);
    if (times === undefined) {
      times = new BucketCounts(METRICS.ledgermq_rocketmq_call_milliseconds.buckets);
      byCode.set(code, times);
    }
    times.observe(this.nowMs() - startedMs);
  }
}
