import type { ErrorCode } from '../../../../protocol/errors.ts';
import type { PopResponse } from '../../../../protocol/operations/pops.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';

/** How a search or an attempt ends. Only the service acts on it. */
export type Outcome = Deliver | Retry | Park | Refusal;

/**
 * Ends an attempt, and is called exactly once. It is no promise, so that a pop from memory is proposed synchronously
 * after its search, and answered synchronously when its entry is applied.
 */
export type Done = (outcome: Outcome) => void;

/** An applied entry has made these messages invisible for the pop. */
export interface Deliver {
  readonly kind: 'deliver';
  /** At least one. */
  readonly parts: readonly Part[];
}

/** The messages of one queue. */
export interface Part {
  readonly queue: QueueState;
  readonly messages: Pick<PopResponse, 'checkpoint' | 'baseOffset' | 'count' | 'acked' | 'attempts' | 'rate' | 'looks'>;
  readonly read: ReadResult;
  /** They were delivered before, and have failed or were returned. */
  readonly isRedelivery?: boolean;
}

/** The state has changed, so another search may find messages. */
interface Retry {
  readonly kind: 'retry';
}

/** There is nothing for the pop now. If it cannot wait, it gets an empty answer (../waiting/overdue-pops.ts). */
export interface Park {
  readonly kind: 'park';
  readonly topic: TopicState;
  /** Time after which there may be messages without any further event; Infinity: never. */
  readonly forMs: number;
  /** The queues were not searched, because the pop may not get any message now. */
  readonly isHeld: boolean;
}

export interface Refusal {
  readonly kind: 'refuse';
  readonly code: ErrorCode;
  /** undefined: the usual cause of the code. */
  readonly detail: string | undefined;
}

export const RETRY: Retry = { kind: 'retry' };
export const refusal = (code: ErrorCode, detail?: string): Refusal => ({ kind: 'refuse', code, detail });
/** The messages that the search has found are no longer there for this pop. It searches again. */
export const TAKEN: Refusal = refusal('FENCED');
