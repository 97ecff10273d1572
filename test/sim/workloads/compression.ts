import type { Workload } from './workload.ts';

/**
 * Small segments that are never deleted, so most of the log is compressed when replicas restart, catch up and repair.
 * The general checkers judge.
 */
export function makeCompression(): Workload {
  return {
    topics: [],
    actors: [],
    config: { segmentBytes: 320 * 1024, retentionBytes: 0 },
    unfinished: () => null,
    judge: () => {},
  };
}
