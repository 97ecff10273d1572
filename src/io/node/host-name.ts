import { hostname } from 'node:os';

/** The name of this machine or pod without its domain: up to 63 letters, digits and hyphens. */
export function shortHostName(): string {
  return /^[\w-]{1,63}/.exec(hostname())?.[0] ?? 'host';
}
