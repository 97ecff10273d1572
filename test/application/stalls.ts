/** The flag with which a service fails or hangs for one key, so that ordered handlers get a backlog. */
export const stallOf = (key: string | undefined): string => `stall.${key}`;

/** The flag with which the handlers of streams that begin take SLOW_MS. */
export const SLOW_READERS = 'slow readers';
/** Longer than a stream's session. */
export const SLOW_MS = 12_000;
