/**
 * Stores the copies of a page of dead letters, for retries and replays. The queues get their copies at the same time.
 * Each queue gets them in the order of the page, and so does each ordering key.
 */
import type { ClientCore } from '../client-core.ts';
import type { MessageQueue } from '../message-queue.ts';
import { COPY_TIMEOUT_MS, type Copy, type CopyTarget, queueNameOf } from './copy-sender.ts';
import type { DeadLetter } from './dead-letter.ts';
import { isSealed } from './dead-letter-queue.ts';
import { partsOf } from './flow-order.ts';

const AGAIN_MS = 200;
/** The queue of an ordering key costs a request. */
const PLACED_TOGETHER = 256;

/** The outcome of each letter, or the error that has stopped its queue. The latter may have left a copy. */
export type PageEnds<T> = Map<DeadLetter, PromiseSettledResult<T>>;

export interface LetterCopy extends Copy {
  readonly letter: DeadLetter;
}

/** How one attempt places and stores copies. */
export interface CopyAttempt<C> {
  targetOf(copy: C): CopyTarget | Promise<CopyTarget>;
  /** Gives the letters their ends. Those that it leaves without one are placed again. */
  store(queue: MessageQueue, copies: C[]): Promise<void>;
}

interface Placed<C> {
  readonly copy: C;
  readonly target: CopyTarget;
}

/** Resolves when each letter has an end. @param newAttempt is called again while keys move */
export async function storeCopies<C extends LetterCopy, T>(
  core: ClientCore,
  group: string,
  copies: readonly C[],
  ends: PageEnds<T>,
  newAttempt: () => CopyAttempt<C>,
): Promise<void> {
  const { clock } = core.io;
  let deadlineAt: number | undefined;
  const mayWait = (): boolean => {
    deadlineAt ??= clock.monotonicMs() + COPY_TIMEOUT_MS;
    return clock.monotonicMs() < deadlineAt;
  };
  const isOpen = ({ letter }: C): boolean => !ends.has(letter);
  const fail = (failed: readonly C[], reason: unknown): void => {
    for (const { letter } of failed.filter(isOpen)) ends.set(letter, { status: 'rejected', reason });
  };

  for (let left = copies; left.length > 0; left = left.filter(isOpen)) {
    const attempt = newAttempt();
    let mustWait = false;
    const failures: unknown[] = [];
    const stop = (stopped: readonly C[], error: unknown): void => {
      if (isSealed(error) && mayWait()) mustWait = true;
      else {
        fail(stopped, error);
        failures.push(error);
      }
    };

    for (const round of inRounds(await place(left, attempt, fail), group)) {
      await Promise.all(
        Array.from(Map.groupBy(round, ({ target }) => queueNameOf(target)).values(), (placed) => {
          const { topic, brokerName, queueId } = (placed[0] as Placed<C>).target;
          const own = placed.map(({ copy, target: { routeVersion } }) =>
            routeVersion === undefined ? copy : { ...copy, routeVersion },
          );
          return attempt.store({ topic, brokerName, queueId }, [...own]).catch((error: unknown) => stop(own, error));
        }),
      );
      // A job must not overtake its part, nor a letter an earlier one with its key.
      if (failures.length > 0 || round.some(({ copy }) => isOpen(copy))) break;
    }

    if (failures.length > 0) return fail(left, failures[0]);
    if (!mustWait) continue;
    core.router.suspect();
    await core.sleep(AGAIN_MS);
  }
}

async function place<C>(
  copies: readonly C[],
  attempt: CopyAttempt<C>,
  fail: (copies: readonly C[], reason: unknown) => void,
): Promise<Placed<C>[]> {
  const placed: Placed<C>[] = [];
  for (let from = 0; from < copies.length; from += PLACED_TOGETHER) {
    const some = copies.slice(from, from + PLACED_TOGETHER);
    const targets = await Promise.allSettled(some.map((copy) => attempt.targetOf(copy)));
    for (const [at, target] of targets.entries()) {
      const copy = some[at] as C;
      if (target.status === 'fulfilled') placed.push({ copy, target: target.value });
      else fail([copy], target.reason);
    }
  }
  return placed;
}

/** A round ends before a job whose part goes to another queue in that round. */
function* inRounds<C extends LetterCopy>(placed: Placed<C>[], group: string): Generator<Placed<C>[]> {
  if (placed.every(({ copy }) => partsOf(copy.letter.message, group).length === 0)) return yield placed;

  let round: Placed<C>[] = [];
  const targets = new Map<string, CopyTarget>();
  for (const each of placed) {
    const { copy, target } = each;
    const isElsewhere = ({ msgId }: { msgId: string }): boolean =>
      queueNameOf(targets.get(msgId) ?? target) !== queueNameOf(target);
    if (partsOf(copy.letter.message, group).some(isElsewhere)) {
      yield round;
      round = [];
      targets.clear();
    }
    round.push(each);
    targets.set(copy.msgId, target);
  }
  yield round;
}

/** Yields the outcomes, and then throws the first failure. */
export function* outcomesOf<T>(letters: readonly DeadLetter[], ends: PageEnds<T>): Generator<[DeadLetter, T]> {
  let failure: PromiseRejectedResult | undefined;
  for (const letter of letters) {
    const end = ends.get(letter) as PromiseSettledResult<T>;
    if (end.status === 'fulfilled') yield [letter, end.value];
    else failure ??= end;
  }
  if (failure !== undefined) throw failure.reason;
}

/** @throws the failure of the letter */
export function outcomeOf<T>(letter: DeadLetter, ends: PageEnds<T>): T {
  const end = ends.get(letter) as PromiseSettledResult<T>;
  if (end.status === 'rejected') throw end.reason;
  return end.value;
}
