import type { KeyLimit } from '../../../../protocol/operations/group-controls.ts';
import { LimitShare } from '../../controls/state/limit-share.ts';
import type { Key } from './key.ts';
import { OwnKeys } from './own-keys.ts';

type Rate = LimitShare['limit'];

/**
 * Counts deliveries towards the rate limit of each ordering key, for the key index of one queue. A *bucket* records how
 * much of its rate a key has used.
 *
 * Unlike a group's rate, this is not replicated. So a new index assumes that every key has used its whole allowance at
 * the queue's last delivery: a change of leader then grants no second burst.
 */
export class KeyRates {
  /** The bucket that stands in for a key until its first charge. null: there is no common rate. */
  #initial: LimitShare | null;
  /** The bucket that stands in for each key with its own limit, by the key's id. */
  #initialOfOwn: ReadonlyMap<number, LimitShare | null>;
  /** Deliveries up to this log time may have been charged to another rate, or to none. */
  #changedMs: number;

  constructor(limit: KeyLimit | undefined, lastDeliveryMs: number) {
    const exhausted = (rate: Rate | null): LimitShare | null => rate && LimitShare.exhausted(rate, lastDeliveryMs);
    this.#initial = exhausted(rateOf(limit));
    this.#initialOfOwn = new Map(ownRatesOf(limit).map(([id, rate]) => [id, exhausted(rate)]));
    this.#changedMs = lastDeliveryMs;
  }

  /** null: no rate applies to the key. */
  bucketOf(key: Key): LimitShare | null {
    return key.isKeyless ? null : (key.bucket ?? this.#initialOf(key.fifo.hash));
  }

  #initialOf(id: number): LimitShare | null {
    const own = this.#initialOfOwn.size === 0 ? undefined : this.#initialOfOwn.get(id);
    return own === undefined ? this.#initial : own;
  }

  charge(key: Key, logTimeMs: number): void {
    const bucket = this.bucketOf(key);
    if (bucket === null) return;
    key.bucket ??= new LimitShare(bucket.limit, ...bucket.bucket);
    key.bucket.charge(1, logTimeMs);
  }

  refund(key: Key, deliveredMs: number): void {
    if (deliveredMs > this.#changedMs) key.bucket?.undoCharge(deliveredMs);
  }

  /** Adopts new rates. Each bucket stays as full as it is, so that the change grants no burst. */
  change(limit: KeyLimit | undefined, keys: Iterable<Key>, logTimeMs: number): void {
    const changed = (old: LimitShare | null, rate: Rate | null): LimitShare | null => {
      if (old?.limit.messages !== rate?.messages || old?.limit.perMs !== rate?.perMs) this.#changedMs = logTimeMs;
      return rate && (old?.changedTo(rate, logTimeMs, true) ?? new LimitShare(rate));
    };

    this.#initialOfOwn = new Map(ownRatesOf(limit).map(([id, rate]) => [id, changed(this.#initialOf(id), rate)]));
    this.#initial = changed(this.#initial, rateOf(limit));
    for (const key of keys) key.bucket &&= changed(key.bucket, this.#initialOf(key.fifo.hash)?.limit ?? null);
  }
}

/** A key lives in one queue, so it has the only share of its rate. */
function rateOf(limit: KeyLimit | undefined): Rate | null {
  return limit === undefined || limit.messages === 0 ? null : { ...limit, topic: '', part: 0, parts: 1 };
}

const ownRatesOf = (limit: KeyLimit | undefined): (readonly [id: number, Rate | null])[] =>
  Array.from(OwnKeys.of(limit).limits, ([id, own]) => [id, rateOf(own)]);
