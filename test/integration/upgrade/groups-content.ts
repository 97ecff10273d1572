/** Content of the pinned directories of two broker groups. */
export interface PinnedGroups {
  readonly writtenAtMs: number;
  /** What `raft recover` has added to the offsets of the broker group `a`. */
  readonly shift: number;
  /** The fencing token of the last job that was finished before the seal. */
  readonly lastToken: number;
  /** From level 13 on: the same for the stream at the lenient seal. */
  readonly lastStreamToken?: number;
  /** The jobs of the moved queue. */
  readonly due: string;
  readonly delayed: string;
  readonly finished: string;
}

export const SHIFTED_QUEUE = { topic: 'events', brokerName: 'a', queueId: 0 };
/** The recovery has lost the messages behind `kept`. Those of `later` have their plain offsets. */
export const EVENTS = {
  kept: ['kept 0', 'kept 1', 'kept 2'],
  lost: ['lost 3', 'lost 4'],
  later: ['later 3', 'later 4', 'later 5'],
};

/** Each key has an older job in `a`, and a newer one that was added after the topic had got a queue in `b`. */
export const SEALED = { group: 'tracking', topic: 'parcels', ordered: 'key', consumeFromWhere: 'first' } as const;
export const SEALED_KEYS = Array.from({ length: 8 }, (_, number) => `parcel-${number}`);

/** The same for a stream. Its seal is lenient only at level 13, where the command had no `--keep-order`. */
export const LENIENT = { group: 'booking', topic: 'invoices', ordered: true, consumeFromWhere: 'first' } as const;

/** It has moved from `a` to `b`. */
export const MOVED_QUEUE = 'mails';
export const MOVED_KEYS = {
  due: { dedupKey: 'due', dedupUntil: 'finished' },
  delayed: { dedupKey: 'delayed', dedupUntil: 'finished' },
  finished: { dedupKey: 'finished', dedupWindowMs: 7 * 86_400_000 },
} as const;
export const DELAY_MS = 30 * 86_400_000;
