import type { Http2Session } from 'node:http2';

interface Pings {
  isSent: boolean;
  /** Callers that need a later ping than the one on its way. */
  waiting: ((isRead: boolean) => void)[];
}

const pingsOf = new WeakMap<Http2Session, Pings>();
const closedInOrder = new WeakSet<Http2Session>();

/** Asks the other side to connect again, and closes the connection when its open calls have ended. */
export function closeInOrder(session: Http2Session): void {
  closedInOrder.add(session);
  session.close();
}

/**
 * Resolves with true when the other side has read everything that was sent to it before this call, with false if the connection was lost
 * first. Simultaneous calls share a ping. Node sends no ping after closeInOrder(), so the result is true then: with false, a client would
 * get the messages of each of its last answers twice.
 */
export function wasRead(session: Http2Session): Promise<boolean> {
  return new Promise((resolve) => {
    const pings = pingsOf.get(session) ?? { isSent: false, waiting: [] };
    pingsOf.set(session, pings);
    pings.waiting.push(resolve);
    if (!pings.isSent) send(session, pings);
  });
}

function send(session: Http2Session, pings: Pings): void {
  const asked = pings.waiting;
  pings.waiting = [];
  const answered = (isRead: boolean): void => {
    pings.isSent = false;
    for (const resolve of asked) resolve(isRead || closedInOrder.has(session));
    if (pings.waiting.length > 0) send(session, pings);
  };
  pings.isSent = true;
  // A closed connection throws. If it is lost now, the callback gets an error.
  if (session.destroyed) answered(false);
  else session.ping((error) => answered(error === null));
}
