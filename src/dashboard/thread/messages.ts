import type { OwnCluster } from '../../gateway/requests/own-brokers.ts';
import type { PageRequest } from '../http/exchange.ts';
import type { LoginOutcome } from '../logins/login-attempts.ts';

/** What the broker gives to the thread of the dashboard at its start. */
export interface ThreadData extends OwnCluster {
  /** Shown by the brokers as the id of this client. */
  readonly clientId: string;
  /** With it, the brokers know the address of the browser: permissions may depend on it. */
  readonly originKey?: string;
  /** See SessionSettings. */
  readonly isLocalOnly?: boolean;
  /** Name of the cookie for logins. Missing: there are no users, and the pages are read-only. */
  readonly cookie?: string;
}

export type PageHead = Omit<PageRequest, 'body'>;

export interface LoginNotice {
  readonly outcome: LoginOutcome;
  readonly user: string;
  readonly address: string;
}
