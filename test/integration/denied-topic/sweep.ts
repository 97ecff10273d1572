/** Sends every request of a channel about everything that the brokers have, and collects what the answers show. */
import type { Company, UserName } from './company.ts';
import { markersIn, withDecoded } from './markers.ts';
import type { Target, Targets } from './targets.ts';

/**
 * - `reads` changes nothing.
 * - `consumes` reads for a consumer group, and so changes that group.
 * - `changes` is any other request. Only users that are to be refused send it.
 */
export type Kind = 'reads' | 'consumes' | 'changes';

export interface Probe {
  readonly kind: Kind;
  /** Each channel has its own form of requests. */
  requests(target: Target): unknown[];
}

const probeOf =
  (kind: Kind) =>
  (...forms: ((target: Target) => unknown)[]): Probe => ({
    kind,
    requests: (target) => forms.map((form) => form(target)),
  });

/** Each takes one function for each form of the request. */
export const reads = probeOf('reads');
export const consumes = probeOf('consumes');
export const changes = probeOf('changes');

/** In place of the name of a request. */
export const PUSH = 'a push';

export interface Connection {
  /** @returns all text of the answer, also of a refusal */
  ask(name: string, request: unknown): Promise<string>;
  /** @returns what the brokers have sent without a request */
  close(): Promise<string>;
}

/** A way to reach the brokers. */
export interface Channel {
  /** From the product's own table. */
  readonly requestNames: readonly string[];
  /** For each of these names a probe, or the reason why it needs none. */
  readonly probes: Readonly<Record<string, Probe | string>>;
  /**
   * The requests, and PUSH, that must show something to the owner. Otherwise a malformed probe would pass for one that
   * finds no leak.
   */
  readonly revealing: readonly string[];
  /** Its requests are cheap enough to try every combination of topic, consumer group and message. */
  readonly isExhaustive?: boolean;
  connect(company: Company, user: UserName): Promise<Connection>;
}

export function namesOf({ probes }: Channel, kind: Kind): string[] {
  return Object.entries(probes).flatMap(([name, probe]) =>
    typeof probe !== 'string' && probe.kind === kind ? [name] : [],
  );
}

export interface Findings {
  /** The markers and ids in the answers, each with a request that showed it. */
  readonly shown: Map<string, string>;
  /** The names of the requests that were refused at least once for want of a permission. */
  readonly refused: Set<string>;
  /** The names of those that showed a marker or an id. */
  readonly revealing: Set<string>;
}

/** Lists leave out what the user may not see, so a client that looks there first finds no topic. */
const REFUSAL = /NO_PERMISSION|no permission|only a super user|no topic \\?"?payroll/;
/** The brokers have not answered, or have failed. */
const NO_ANSWER =
  /\b(DEADLINE_EXCEEDED|CONNECTION_LOST|NO_ROUTE|UNREACHABLE|BUSY|INTERNAL|UNAUTHORIZED|AUTHENTICATION_FAILED|TOO_MANY)/;
/** The code of an error stands before this place. Later, an answer may list other refusals. */
const CODE_END = 100;
const AT_ONCE = 16;

/** @param kinds in the order in which their requests are sent */
export async function sweep(
  channel: Channel,
  connection: Connection,
  targets: Targets,
  kinds: readonly Kind[],
): Promise<Findings> {
  const findings: Findings = { shown: new Map(), refused: new Set(), revealing: new Set() };
  const note = (name: string, asked: string, answer: string): void => {
    if (NO_ANSWER.test(answer.slice(0, CODE_END))) throw new Error(`${name} ${asked}: ${answer}`);
    if (REFUSAL.test(answer)) findings.refused.add(name);

    const text = withDecoded(answer);
    for (const found of new Set([...markersIn(text), ...targets.idsIn(text)])) {
      // An answer may repeat the key or id that its request has named.
      if (withDecoded(asked).includes(found)) continue;
      findings.shown.set(found, `${name} ${asked}`);
      findings.revealing.add(name);
    }
  };

  for (const kind of kinds) {
    for (const name of namesOf(channel, kind)) {
      const probe = channel.probes[name] as Probe;
      const waiting = targets.requestsOf(name, probe, channel.isExhaustive === true).entries();
      const askAll = async (): Promise<void> => {
        for (const [text, request] of waiting) note(name, text, await connection.ask(name, request));
      };
      await Promise.all(Array.from({ length: AT_ONCE }, askAll));
    }
  }

  note(PUSH, '', await connection.close());
  return findings;
}
