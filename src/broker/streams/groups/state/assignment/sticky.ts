import { assert } from '../../../../../base/assert.ts';
import type { Budget, Task } from '../../../../../base/task.ts';
import { finish, hashOf, queueHashesOf } from './hash.ts';
import type { ShareTopic } from './types.ts';

const SIGN = 0x80000000 | 0;

/**
 * Preference of a queue for a member, and of the member for the queue: both are the same number. Inverting the highest
 * bit lets signed numbers have the order of the unsigned ones: 32-bit integers are compared in half the time.
 */
const score = (queueHash: number, memberHash: number): number =>
  finish(Math.imul(queueHash, 0x9e3779b1) ^ memberHash) ^ SIGN;

/**
 * The first and the last step of finish(). It distributes over xor, so the first can be done for queues and members
 * separately.
 */
const fold = (value: number): number => value ^ (value >>> 16);

/**
 * The sticky strategy: bounded rendezvous hashing. A pure function of the members and the queues, so that the leaders
 * of several broker groups agree without asking each other and without remembering earlier assignments.
 *
 * Each queue wants the member with the highest score; each member takes at most its quota, the best ones. Scores are
 * symmetric, so deferred acceptance (Gale and Shapley, 1962) has one stable outcome, whatever the order of proposals:
 * a change of members moves only the queues that it displaces. Quotas differ by one at most. The same hash decides for
 * each topic which members get the larger ones, so that no member has them all.
 *
 * Cost: little more than one pass over the members for each queue. Entries wait for it; docs/limits.md has the times.
 * @param members any order, no duplicates, at least one
 */
export function stickyAmong(members: readonly string[]): ShareTopic {
  const names = members.map((name, at) => ({ name, at })).sort((a, b) => (a.name < b.name ? -1 : 1));
  const memberHashes = new Int32Array(names.map(({ name }) => hashOf(name)));
  return function* (topic, queues, budget): Task<Int32Array> {
    const topicHash = hashOf(topic);
    const { takers, quotas } = quotasOf(topicHash, queues.length, memberHashes);
    const wishes = new Wishes(
      queueHashesOf(topicHash, queues),
      takers.map((member) => memberHashes[member] as number),
    );
    const held = new TakenQueues(quotas, queues.length);
    if (budget.shouldYield()) yield;
    yield* deferredAcceptance(queues.length, wishes, held, budget);
    const owners = new Int32Array(queues.length);
    let slot = 0;
    takers.forEach((member, taker) => {
      const { at } = names[member] as { at: number };
      for (const end = slot + (quotas[taker] as number); slot < end; slot++) owners[held.queues[slot] as number] = at;
    });
    return owners;
  };
}

/**
 * The quota of each member: floor(queues / members), and one more for the members with the highest scores for the
 * topic. Of equal scores, the first member wins. With 10 queues and 4 members, two get 3 queues and two get 2.
 * @returns the *takers*, which are the members whose quota is above 0, in their order, and their quotas
 */
function quotasOf(topicHash: number, queues: number, memberHashes: Int32Array): { takers: number[]; quotas: number[] } {
  const count = memberHashes.length;
  const scores = new Int32Array(count);
  for (let member = 0; member < count; member++) scores[member] = score(topicHash, memberHashes[member] as number);
  const highest = highestOf(scores, queues % count);
  const least = highest[0] ?? Number.POSITIVE_INFINITY;
  let ties = highest.lastIndexOf(least) + 1;
  const share = Math.floor(queues / count);
  const takers: number[] = [];
  const quotas: number[] = [];
  for (let member = 0; member < count; member++) {
    const value = scores[member] as number;
    const isLarger = value > least || (value === least && ties-- > 0);
    if (!isLarger && share === 0) continue;
    takers.push(member);
    quotas.push(isLarger ? share + 1 : share);
  }
  return { takers, quotas };
}

/**
 * The `count` highest scores, ascending. Scores are spread evenly, so nearly always only those above an estimate have
 * to be sorted.
 */
function highestOf(scores: Int32Array, count: number): Int32Array {
  const estimate = 2 ** 31 - (2 ** 32 * (1.5 * count + 8)) / scores.length;
  const high: number[] = [];
  for (let i = 0; i < scores.length; i++) if ((scores[i] as number) >= estimate) high.push(scores[i] as number);
  const sorted = new Int32Array(high.length >= count ? high : scores).sort();
  return sorted.subarray(sorted.length - count);
}

/**
 * The queues that the takers hold so far. Each taker has a range of slots, as long as its quota: a binary heap with the
 * worst on top.
 */
class TakenQueues {
  readonly queues: Int32Array;
  readonly #scores: Int32Array;
  readonly #quotas: readonly number[];
  readonly #firsts: number[] = [];
  readonly #sizes: number[];

  constructor(quotas: readonly number[], queues: number) {
    this.queues = new Int32Array(queues);
    this.#scores = new Int32Array(queues);
    this.#quotas = quotas;
    this.#sizes = quotas.map(() => 0);
    let first = 0;
    for (const quota of quotas) {
      this.#firsts.push(first);
      first += quota;
    }
  }

  /** Offers a queue to a taker. @returns the queue that it rejects, this one or its worst; -1 if it has a free slot */
  offer(taker: number, queue: number, value: number): number {
    const first = this.#firsts[taker] as number;
    const size = this.#sizes[taker] as number;
    if (size < (this.#quotas[taker] as number)) {
      this.#sizes[taker] = size + 1;
      this.#push(first, size, queue, value);
      return -1;
    }
    if (value <= (this.#scores[first] as number)) return queue;
    const worst = this.queues[first] as number;
    this.#replaceWorst(first, size, queue, value);
    return worst;
  }

  #push(first: number, size: number, queue: number, value: number): void {
    let at = size;
    while (at > 0) {
      const up = (at - 1) >> 1;
      if ((this.#scores[first + up] as number) <= value) break;
      this.#move(first + up, first + at);
      at = up;
    }
    this.queues[first + at] = queue;
    this.#scores[first + at] = value;
  }

  #replaceWorst(first: number, size: number, queue: number, value: number): void {
    const scores = this.#scores;
    let at = 0;
    for (let child = 1; child < size; child = 2 * at + 1) {
      if (child + 1 < size && (scores[first + child + 1] as number) < (scores[first + child] as number)) child++;
      if ((scores[first + child] as number) >= value) break;
      this.#move(first + child, first + at);
      at = child;
    }
    this.queues[first + at] = queue;
    scores[first + at] = value;
  }

  #move(from: number, to: number): void {
    this.queues[to] = this.queues[from] as number;
    this.#scores[to] = this.#scores[from] as number;
  }
}

/**
 * Largest number of takers that one pass finds for a queue, best first. A queue asks three on average, and few ask more
 * than these.
 */
const WISHES = 8;
/** Scores fall into this many bands by their upper 16 bits, which the last step of finish() does not change. */
const BANDS = 0x1_0000;

/** The order in which each queue asks the takers: by descending score, then by ascending index. */
class Wishes {
  readonly #queueHashes: Uint32Array;
  /** Folded hashes of the takers. */
  readonly #hashes: Int32Array;
  /** Number of bands in which a queue has about WISHES scores. */
  readonly #width: number;
  /** WISHES entries for each queue. */
  readonly #scores: Int32Array;
  readonly #wished: Int32Array;
  /** For each queue, how many takers its last pass found, and how many of these it has asked. */
  readonly #found: Uint8Array;
  readonly #asked: Uint8Array;

  constructor(queueHashes: Uint32Array, takerHashes: readonly number[]) {
    this.#queueHashes = queueHashes;
    this.#hashes = new Int32Array(takerHashes.map(fold));
    this.#width = Math.ceil((BANDS * WISHES) / Math.max(1, takerHashes.length));
    this.#scores = new Int32Array(queueHashes.length * WISHES);
    this.#wished = new Int32Array(queueHashes.length * WISHES);
    this.#found = new Uint8Array(queueHashes.length);
    this.#asked = new Uint8Array(queueHashes.length);
  }

  /** @returns the index at which score() and taker() have the taker that the queue asks next */
  next(queue: number): number {
    if (this.#asked[queue] === this.#found[queue]) {
      let found = 0;
      for (let width = this.#width; found === 0; width *= 2) {
        found = this.#lookUp(queue, width);
        assert(found > 0 || width < BANDS, 'a queue has a member left to ask');
      }
      this.#found[queue] = found;
      this.#asked[queue] = 0;
    }
    const asked = this.#asked[queue] as number;
    this.#asked[queue] = asked + 1;
    return queue * WISHES + asked;
  }

  score(at: number): number {
    return this.#scores[at] as number;
  }

  taker(at: number): number {
    return this.#wished[at] as number;
  }

  /**
   * Finds the next takers of a queue in one pass. It considers only scores up to `width` bands below the last one that
   * the queue asked, so most takers cost two multiplications and one comparison.
   * @returns how many it found, at most WISHES
   */
  #lookUp(queue: number, width: number): number {
    const scores = this.#scores;
    const wished = this.#wished;
    const hashes = this.#hashes;
    const first = queue * WISHES;
    const end = first + WISHES;
    const before = this.#found[queue] as number;
    const after = before === 0 ? ~SIGN : (scores[first + before - 1] as number);
    const afterTaker = before === 0 ? -1 : (wished[first + before - 1] as number);
    const top = (after ^ SIGN) >>> 16;
    const bottom = Math.max(0, top - width) | 0;
    const queueHash = fold(Math.imul(this.#queueHashes[queue] as number, 0x9e3779b1));
    let next = first;
    for (
      let taker = nextInBands(hashes, 0, queueHash, bottom, top);
      taker >= 0;
      taker = nextInBands(hashes, taker + 1, queueHash, bottom, top)
    ) {
      const value = fold(mix(queueHash ^ (hashes[taker] as number))) ^ SIGN;
      if (value > after || (value === after && taker <= afterTaker)) continue;
      if (next < end) next++;
      else if (value <= (scores[end - 1] as number)) continue;
      let at = next - 1;
      for (; at > first && (scores[at - 1] as number) < value; at--) {
        scores[at] = scores[at - 1] as number;
        wished[at] = wished[at - 1] as number;
      }
      scores[at] = value;
      wished[at] = taker;
    }
    return next - first;
  }
}

/** The steps of finish() between its first and its last. */
function mix(folded: number): number {
  const hash = Math.imul(folded, 0x85ebca6b);
  return Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
}

/**
 * The first taker from `from` on whose score is in the bands from `bottom` to `top`; -1 if there is none. Nearly all
 * time is spent here.
 */
function nextInBands(hashes: Int32Array, from: number, queueHash: number, bottom: number, top: number): number {
  for (let taker = from; taker < hashes.length; taker++) {
    const band = mix(queueHash ^ (hashes[taker] as number)) >>> 16;
    if (band >= bottom && band <= top) return taker;
  }
  return -1;
}

function* deferredAcceptance(queues: number, wishes: Wishes, held: TakenQueues, budget: Budget): Task {
  for (let start = 0; start < queues; start++) {
    place(start, wishes, held);
    if (budget.shouldYield(1)) yield;
  }
}

/** Quotas sum up to the number of queues, so a rejected queue always has a taker left to ask. */
function place(first: number, wishes: Wishes, held: TakenQueues): void {
  for (let queue = first; queue >= 0;) {
    const wish = wishes.next(queue);
    queue = held.offer(wishes.taker(wish), queue, wishes.score(wish));
  }
}
