import type { KeyLimit } from '../../../protocol/operations/group-controls.ts';
import { LimitShare } from '../../controls/state/limit-share.ts';
import type { Key } from './key.ts';

/**
 * The rate of each key in a queue. Unlike a group's rate, it is not replicated. So a new index assumes that every key
 * has used its whole allowance at the queue's last delivery: a change of leader then grants no second burst.
 */
export class KeyRates {
  /** The bucket of the keys that have none of their own. null: there is no rate. */
  #initial: LimitShare | null;
  /** Deliveries up to this log time may have been charged to another rate, or to none. */
  #changedMs: number;

  constructor(limit: KeyLimit | undefined, lastDeliveryMs: number) {
    const shared = sharedOf(limit);
    this.#initial = shared && LimitShare.exhausted(shared, lastDeliveryMs);
    this.#changedMs = lastDeliveryMs;
  }

  /** null: no rate applies to the key. */
  bucketOf(key: Key): LimitShare | null {
    return key.isKeyless ? null : (key.bucket ?? this.#initial);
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

  /** Each bucket stays as full as it is, as for a group's rate. */
  change(limit: KeyLimit | undefined, keys: Iterable<Key>, logTimeMs: number): void {
    const shared = sharedOf(limit);
    const old = this.#initial?.limit;
    if (old?.messages !== shared?.messages || old?.perMs !== shared?.perMs) this.#changedMs = logTimeMs;
    this.#initial = shared && (this.#initial?.changedTo(shared, logTimeMs, true) ?? new LimitShare(shared));
    for (const key of keys) key.bucket = shared && (key.bucket?.changedTo(shared, logTimeMs, true) ?? null);
  }
}

/** A key lives in one queue, so it has the only share of its rate. */
function sharedOf(limit: KeyLimit | undefined): LimitShare['limit'] | null {
  return limit === undefined || limit.messages === 0 ? null : { ...limit, topic: '', part: 0, parts: 1 };
}
