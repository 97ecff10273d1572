/**
 * A result outlasts its job, and the job's row in the table of removed jobs. So the removal of a finished job writes a
 * *tombstone*: a newer result of the job, which is indexed, preserved and deleted like any other. Readers take the
 * newest result, and retention deletes the older one first.
 */
import { RESULTS_TOPIC, type ResultsTopic } from '../../../protocol/names.ts';
import { MAX_SMALL_BYTES } from '../kept-results/state.ts';

/** No JSON begins with it. */
const MARK = '\0';

/**
 * Small and large results are deleted separately, so each hidden topic with a result of the job needs a tombstone. The
 * size of a tombstone decides in which topic it is preserved.
 */
export const tombstoneFor = (kept: ResultsTopic): string =>
  kept === RESULTS_TOPIC ? MARK : MARK.padEnd(MAX_SMALL_BYTES + 1);

/** Readers get this tombstone for a result that was erased together with all others of its queue. It is not stored. */
export const ERASED_WITH_ALL: string = `${MARK}all`;

export const isTombstone = (json: string): boolean => json.startsWith(MARK);
