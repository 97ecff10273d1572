import { shownAddress } from '../../admin/access/identity.ts';
import type { Session } from '../../requests/session.ts';

/** The limit of remembered pairs of a session and a topic. Further pairs are ignored. */
const MAX_PAIRS = 100_000;
const MAX_NAMED = 20;

/**
 * The connected clients that have sent to a topic without a route version: older clients, and those that choose their
 * queues. A seal cannot stop their messages, which may then lose their order. So the answer to a seal names them for
 * the operator (rescaling/seals/service.ts).
 */
export class UnversionedSenders {
  readonly #topicIds = new Map<Session, Set<number>>();
  #pairs = 0;

  add(session: Session, topicId: number): void {
    const topicIds = this.#topicIds.get(session) ?? new Set();
    if (topicIds.has(topicId) || this.#pairs === MAX_PAIRS || session.closed) return;
    this.#topicIds.set(session, topicIds.add(topicId));
    this.#pairs++;
  }

  closed(session: Session): void {
    this.#pairs -= this.#topicIds.get(session)?.size ?? 0;
    this.#topicIds.delete(session);
  }

  /** Describes some of the clients that have sent to this topic. */
  of(topicId: number): string[] {
    return [...this.#topicIds]
      .filter(([, topicIds]) => topicIds.has(topicId))
      .slice(0, MAX_NAMED)
      .map(([{ clientId, agent, address, identity }]) => `${clientId} (${agent}, ${shownAddress(address, identity)})`);
  }
}
