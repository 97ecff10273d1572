import type { OwnCluster } from '../requests/own-brokers.ts';

/** A proxy may put a prefix before it. */
const PATH = /\/v1\/queues\/([^/]+)\/jobs(?:\/([^/]*)\/?)?$/;
const JOB_VERB_PATH = /\/v1\/queues\/([^/]+)\/jobs\/([^/]+)\/(run|rerun|history)\/?$/;
const VERB_PATH =
  /\/v1\/queues\/([^/]+)\/(?:(take|bulk|remove|times|events)|attempts\/([^/]*)\/(renew|log|finish|fail|return))\/?$/;

export const PATHS =
  '/v1/queues/QUEUE/ and then jobs, jobs/MSGID, jobs/MSGID/run, jobs/MSGID/rerun, jobs/MSGID/history, bulk, remove, times, events, take, or attempts/RECEIPT/ with renew, log, finish, fail or return';

/** A request waits for a leader for this long, as a producer's send does. */
export const LEADER_WAIT_MS = 30_000;

/** `list` is in no path: it stands for GET …/jobs?state=. */
export type Verb =
  | 'bulk'
  | 'list'
  | 'times'
  | 'events'
  | 'run'
  | 'rerun'
  | 'history'
  | 'remove'
  | 'take'
  | 'renew'
  | 'log'
  | 'finish'
  | 'fail'
  | 'return';

/** The parts of a URL, still with their escapes. */
export interface JobRoute {
  readonly queue: string;
  /** The end of the path. Missing: the method says what to do. */
  readonly verb?: Verb;
  /** Of a job, or the receipt of an attempt. undefined: the path ends with `jobs`. Empty: with `jobs/`. */
  readonly id: string | undefined;
  readonly query: string;
}

/** @returns null if the URL is not one of jobs */
export function routeOf(url: string): JobRoute | null {
  const mark = url.indexOf('?');
  const path = mark < 0 ? url : url.slice(0, mark);
  const query = mark < 0 ? '' : url.slice(mark + 1);
  const [, queue, id] = PATH.exec(path) ?? [];
  if (queue !== undefined) return { queue, id, query };

  const [, ofJob, msgId, jobVerb] = JOB_VERB_PATH.exec(path) ?? [];
  if (ofJob !== undefined) return { queue: ofJob, verb: jobVerb as Verb, id: msgId, query };

  const [, name, ofQueue, receipt, verb = ofQueue] = VERB_PATH.exec(path) ?? [];
  return name === undefined ? null : { queue: name, verb: verb as Verb, id: receipt, query };
}

/** The headers that the thread needs. */
export const JOB_HEADERS = [
  'authorization',
  'content-type',
  'idempotency-key',
  'prefer',
  'traceparent',
  'tracestate',
] as const;

/** A request without its body. */
export interface JobHead extends JobRoute {
  readonly method: string;
  /** Each character is one byte of the request. */
  readonly headers: Readonly<Partial<Record<(typeof JOB_HEADERS)[number], string>>>;
  /** Host and port of the client. Behind a trusted proxy, the port is 0. */
  readonly address: string;
  /** Whether the client's connection has TLS. */
  readonly isEncrypted: boolean;
}

/** A login that the thread has refused without asking a broker, which would have logged it. */
export interface UncheckedLogin {
  readonly user: string;
  readonly address: string;
  readonly reason: string;
}

/** What the broker gives to the thread at its start. */
export interface HttpJobsData extends OwnCluster {
  /** For logins after the broker has closed its own port. */
  readonly otherEndpoints: readonly string[];
  /** The broker's setting clientAccess. */
  readonly access: 'open' | 'observe' | 'enforce';
  /** Proves the address of a client to the brokers. null: they share no secret. */
  readonly originKey: string | null;
  readonly maxBodyBytes: number;
  /** Each login has connections of its own. */
  readonly maxLogins: number;
  readonly maxWaiting: number;
}
