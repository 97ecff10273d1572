import { LedgerError } from '../../protocol/errors.ts';
import type { Link } from './link.ts';

/** Maximum number of addresses in one error message. */
const MAX_NAMED = 8;

const named = (links: readonly Link[]): string[] =>
  links.slice(0, MAX_NAMED).map(({ endpoint, trouble }) => `${endpoint}: ${trouble}`);

/** NO_ROUTE, with the addresses tried and the state of each connection. */
export class UnreachableError extends LedgerError {
  /** The addresses at which there is more than silence, such as a wrong port or certificate. */
  readonly mistakes: readonly string[];

  constructor(what: string, links: readonly Link[]) {
    const more = links.length > MAX_NAMED ? `; and ${links.length - MAX_NAMED} more` : '';
    super('NO_ROUTE', `${what} (${named(links).join('; ')}${more})`);
    this.mistakes = named(links.filter(({ troubleKind }) => troubleKind !== 'absent'));
  }
}

export const noLeaderText = (brokerName: string): string =>
  `no leader of broker group ${JSON.stringify(brokerName)} answers`;

/** Errors pass through several layers as text. @returns the broker group of a noLeaderText() in it */
export const leaderlessGroupIn = (text: string): string | undefined =>
  /no leader of broker group "([^"]+)" answers/.exec(text)?.[1];
