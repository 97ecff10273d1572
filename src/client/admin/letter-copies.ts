/**
 * Stores the copies of a page of dead letters, for retries and replays. The queues get their copies at the same time.
 * Each queue gets them in the order of the page, and so does each ordering key. A letter that fails holds back
 * only those that must follow it (`failed-letters.ts`).
 */
import { LedgerError } from '../../protocol/errors.ts';
import { type ClientCore, isRetried } from '../client-core.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { COPY_TIMEOUT_MS, type Copy, CopyRefusal, type CopyTarget, queueNameOf } from './copy-sender.ts';
import type { DeadLetter } from './dead-letter.ts';
import { isSealed } from './dead-letter-queue.ts';
import { FailedLetters } from './failed-letters.ts';
import { partsOf } from './flow-order.ts';

const AGAIN_MS = 200;
/** The queue of an ordering key costs a request. */
const PLACED_TOGETHER = 256;

/** The outcome of each letter, or its error. The latter may have left a copy. */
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
export function storeCopies<C extends LetterCopy, T>(
  core: ClientCore,
  group: string,
  copies: readonly C[],
  ends: PageEnds<T>,
  newAttempt: () => CopyAttempt<C>,
): Promise<void> {
  return new PageCopies(core, group, copies, ends).store(newAttempt);
}

class PageCopies<C extends LetterCopy, T> {
  readonly #core: ClientCore;
  readonly #group: string;
  readonly #copies: readonly C[];
  readonly #ends: PageEnds<T>;
  /** By queueNameOf(), or by the name of a broker group that is silent. Each further round would wait as long again. */
  readonly #stopped = new Map<string, unknown>();
  #hasFailures = false;
  #mustWait = false;
  #deadlineAt: number | undefined;

  constructor(core: ClientCore, group: string, copies: readonly C[], ends: PageEnds<T>) {
    this.#core = core;
    this.#group = group;
    this.#copies = copies;
    this.#ends = ends;
  }

  async store(newAttempt: () => CopyAttempt<C>): Promise<void> {
    for (let left = this.#copies; left.length > 0; left = left.filter(this.#isOpen)) {
      const attempt = newAttempt();
      const placed = await place(left, attempt, (copy, reason) => this.#fail([copy], reason));
      this.#holdBack(this.#copies);

      for (const round of inRounds(placed, this.#group)) {
        const open = round.filter(({ copy }) => this.#isOpen(copy));
        const byQueue = Map.groupBy(open, ({ target }) => queueNameOf(target));
        await Promise.all(Array.from(byQueue.values(), (own) => this.#storeInQueue(own, attempt)));
        this.#holdBack(this.#copies);
        // Later rounds must not overtake a copy that is placed again.
        if (open.some(({ copy }) => this.#isOpen(copy))) break;
      }

      if (!this.#mustWait) continue;
      this.#mustWait = false;
      this.#core.router.suspect();
      await this.#core.sleep(AGAIN_MS);
    }
  }

  async #storeInQueue(placed: readonly Placed<C>[], attempt: CopyAttempt<C>): Promise<void> {
    const { topic, brokerName, queueId } = (placed[0] as Placed<C>).target;
    const queue = { topic, brokerName, queueId };
    const own = placed.map(({ copy, target: { routeVersion } }) =>
      routeVersion === undefined ? copy : { ...copy, routeVersion },
    );
    const earlier = this.#stopped.get(brokerName) ?? this.#stopped.get(queueNameOf(queue));
    if (earlier !== undefined) return this.#fail(own, earlier);

    for (let left = own; left.length > 0; left = left.filter(this.#isOpen)) {
      try {
        return await attempt.store(queue, [...left]);
      } catch (error) {
        const refused = error instanceof CopyRefusal ? left.find((copy) => error.concerns(copy)) : undefined;
        if (refused === undefined) return this.#stop(queue, left, error);
        this.#fail([refused], error);
        this.#holdBack(left);
        // Those before it were sent. If they have no end, they are placed again.
        left = left.slice(left.indexOf(refused));
      }
    }
  }

  #stop(queue: MessageQueue, copies: readonly C[], error: unknown): void {
    if (isSealed(error) && this.#mayWait()) {
      this.#mustWait = true;
      return;
    }
    const isSilent = error instanceof LedgerError && !isSealed(error) && isRetried(error);
    this.#stopped.set(isSilent ? queue.brokerName : queueNameOf(queue), error);
    this.#fail(copies, error);
  }

  #mayWait(): boolean {
    const nowMs = this.#core.io.clock.monotonicMs();
    this.#deadlineAt ??= nowMs + COPY_TIMEOUT_MS;
    return nowMs < this.#deadlineAt;
  }

  readonly #isOpen = ({ letter }: C): boolean => !this.#ends.has(letter);

  #fail(copies: readonly C[], reason: unknown): void {
    this.#hasFailures = true;
    for (const { letter } of copies.filter(this.#isOpen)) this.#ends.set(letter, { status: 'rejected', reason });
  }

  /** Fails the copies that must follow a failed one. None of them may be on its way. */
  #holdBack(copies: readonly C[]): void {
    if (!this.#hasFailures) return;

    const failed = new FailedLetters(this.#group);
    for (const { letter } of copies) {
      const end = this.#ends.get(letter) ?? failed.holdBack(letter);
      if (end?.status !== 'rejected') continue;
      failed.add(letter, end.reason);
      this.#ends.set(letter, end);
    }
  }
}

async function place<C>(
  copies: readonly C[],
  attempt: CopyAttempt<C>,
  fail: (copy: C, reason: unknown) => void,
): Promise<Placed<C>[]> {
  const placed: Placed<C>[] = [];
  for (let from = 0; from < copies.length; from += PLACED_TOGETHER) {
    const some = copies.slice(from, from + PLACED_TOGETHER);
    const targets = await Promise.allSettled(some.map((copy) => attempt.targetOf(copy)));
    for (const [at, target] of targets.entries()) {
      const copy = some[at] as C;
      if (target.status === 'fulfilled') placed.push({ copy, target: target.value });
      else fail(copy, target.reason);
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
