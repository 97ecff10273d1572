import { countOf, type Job, type Run } from '../account.ts';
import { assertNone } from '../audits.ts';

/**
 * How long a finished message can stay uncommitted: the consumer and the broker each collect commits for 100 ms, and an
 * earlier message of its queue may take 30 ms longer.
 */
const COMMIT_MS = 250;

/** An incident after which consumers begin again at their committed offsets, as docs/guarantees.md says. */
export interface Rewind {
  readonly beganMs: number;
  readonly endedMs: number;
  concerns(run: Run): boolean;
}

/**
 * A message comes again once for each failure, and once for each run whose commit a rewind has kept from the brokers.
 * One run can be both: its retry is stored, and its offset is not.
 * @param waitMs how long a message that was fetched before the end of a rewind may wait for its batch
 */
export function onlyUncommittedAreRepeated(events: readonly Job[], rewinds: readonly Rewind[], waitMs = 0): void {
  const isUncommitted = (run: Run): boolean =>
    rewinds.some(
      ({ beganMs, endedMs, concerns }) =>
        concerns(run) && run.endedMs > beganMs - COMMIT_MS && run.beganMs < endedMs + waitMs,
    );
  const allowedRuns = (event: Job): number =>
    1 + countOf(event, 'failed') + event.runs.slice(0, -1).filter(isUncommitted).length;
  assertNone(events, 'were repeated', (event) => event.runs.length > allowedRuns(event));
}

/** The count of an ordered queue begins again at its next owner, so an attempt can also be lower. */
export function noAttemptIsLost(events: readonly Job[]): void {
  const failuresBefore = ({ runs }: Job, at: number): number =>
    runs.slice(0, at).filter(({ outcome }) => outcome === 'failed').length;
  assertNone(events, 'have lost an attempt', (event) =>
    event.runs.some(({ attempt }, at) => attempt > 1 + failuresBefore(event, at)),
  );
}

/** A failed batch has stored nothing, so only the other runs have an order. */
export const withoutFailedRuns = (event: Job): Job => ({
  ...event,
  runs: event.runs.filter(({ outcome }) => outcome !== 'failed'),
});

/**
 * No message begins before the previous one of its key has finished. That holds for their first runs, and for their
 * last ones.
 * @param events in the order of their sends
 */
export function keysKeepTheirOrder(events: readonly Job[]): void {
  const stored = events.filter(({ fate }) => fate === 'finished');
  for (const ofKey of Map.groupBy(stored, ({ key }) => key).values()) {
    assertNone(ofKey.slice(1), 'overtook the previous one of their key', (event) => {
      const { runs } = ofKey[ofKey.indexOf(event) - 1] as Job;
      const finished = runs.filter(({ outcome }) => outcome === 'finished');
      return [0, -1].some((at) => (event.runs.at(at)?.beganAt ?? Infinity) < (finished.at(at)?.endedAt ?? Infinity));
    });
  }
}
