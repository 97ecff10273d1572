import { type Asking, answer, type Reply, refuseWith } from '../../requests/answers.ts';

interface Member {
  readonly group: string;
  readonly member: string;
}

/** No name of a group has a space. */
const keyOf = ({ group, member }: Member): string => `${group} ${member}`;

/**
 * Keeps a member's requests in their order. A send-back reads the log before it is proposed, and a join may have to
 * wait. A leave or a release that overtook the former would have it refused, and a leave that overtook the latter would
 * keep the member in its group.
 */
export class MemberOrder {
  readonly #running = new Map<string, Set<Promise<void>>>();

  /** Makes the member's later calls of after() wait. @returns ends that; safe to repeat */
  begin(member: Member): () => void {
    const key = keyOf(member);
    const running = this.#running.get(key) ?? new Set();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#running.set(key, running.add(promise));

    return () => {
      if (running.delete(promise) && running.size === 0) this.#running.delete(key);
      resolve();
    };
  }

  /**
   * Calls `step` when the member's present holds have ended; at once if there are none. The step holds the member until
   * it calls `done`.
   */
  after(member: Member, { session, requestId }: Omit<Asking, 'key'>, step: (done: () => void) => void): void {
    const running = this.#running.get(keyOf(member));
    const earlier = [...(running ?? [])];
    // The step's own hold outlasts these, so later requests need to wait only for that one.
    running?.clear();
    const done = this.begin(member);

    const run = (): void => {
      try {
        step(done);
      } catch (error) {
        done();
        throw error;
      }
    };
    if (earlier.length === 0) run();
    else
      Promise.all(earlier)
        .then(run)
        .catch((error: unknown) => refuseWith(session, requestId, error));
  }

  /** Handles a request after the member's earlier ones. @param handle must propose without waiting */
  inTurn<T>(member: Member, handle: () => T | Reply<T> | Promise<T | Reply<T>>): Reply<T> {
    return (request) =>
      this.after(member, request, (done) => {
        answer(request, handle);
        done();
      });
  }
}
