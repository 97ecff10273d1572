import { answer, type Reply } from '../answers.ts';

interface Member {
  readonly group: string;
  readonly member: string;
}

/** No name of a group has a space. */
const keyOf = ({ group, member }: Member): string => `${group} ${member}`;

/**
 * Keeps a member's requests in their order. A send-back reads the log before it is proposed, and a join may have to wait. A leave or a
 * release that overtook the former would have it refused, and a leave that overtook the latter would keep the member in its group.
 */
export class MemberOrder {
  readonly #holds = new Map<string, Set<Promise<void>>>();

  /** Makes the member's later calls of after() wait. @returns ends that; safe to repeat */
  hold(member: Member): () => void {
    const key = keyOf(member);
    const holds = this.#holds.get(key) ?? new Set();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#holds.set(key, holds.add(promise));

    return () => {
      if (holds.delete(promise) && holds.size === 0) this.#holds.delete(key);
      resolve();
    };
  }

  /** Calls `step` when the member's present holds have ended; at once if there are none. The step holds the member until it calls `done`. */
  after(member: Member, step: (done: () => void) => void): void {
    const earlier = [...(this.#holds.get(keyOf(member)) ?? [])];
    const done = this.hold(member);
    if (earlier.length === 0) step(done);
    else void Promise.all(earlier).then(() => step(done));
  }

  /** Handles a request after the member's earlier ones. @param handle must propose without waiting */
  inTurn<T>(member: Member, handle: () => T | Reply<T> | Promise<T | Reply<T>>): Reply<T> {
    return (request) =>
      this.after(member, (done) => {
        answer(request, handle);
        done();
      });
  }
}
