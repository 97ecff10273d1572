import { formatDuration } from './format.ts';

/** The duration of a job includes its short wait at a worker that has fetched it ahead, so finer figures would mislead. */
export const FINEST_MS = 100;

/** How long a job has waited or run. */
export const jobTimeText = (ms: number): string => (ms < FINEST_MS ? '< 0.1 s' : formatDuration(ms));
