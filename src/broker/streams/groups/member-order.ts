import { type Asking, answer, type Reply, refuseWith } from '../../requests/answers.ts';

interface Member {
  readonly group: string;
  readonly member: string;
}

/** No name of a group has a space. */
const keyOf = ({ group, member }: Member): string => `${group} ${member}`;

/**
 * Keeps the requests of one group member in their order, although some must wait before they are proposed. A send-back
 * first reads the log: a leave or a release that overtook it would have it refused. A join may wait, too: a leave that
 * overtook it would come too early, and the member would stay in its group.
 */
export class MemberOrder {
  /**
   * By group and member: a promise for each request that later ones must wait for. An entry goes with its last request.
   */
  readonly #running = new Map<string, Set<Promise<void>>>();

  /** Registers a request for which the member's later calls of after() wait. @returns ends it; safe to repeat */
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
   * Calls `step` when the member's earlier requests have ended; at once if there are none. Later requests wait until
   * the step calls `done`.
   */
  after(member: Member, { session, requestId }: Omit<Asking, 'key'>, step: (done: () => void) => void): void {
    const running = this.#running.get(keyOf(member));
    const earlier = [...(running ?? [])];
    // This step ends after the earlier requests, so later ones need to wait only for the step.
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
