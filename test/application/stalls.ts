/** The flag with which a service fails or hangs for one key, so that ordered handlers get a backlog. */
export const stallOf = (key: string | undefined): string => `stall.${key}`;
