/** The checks that read the log, because only their references tell from which topics retries and dead letters come. */
import { onGroup } from '../../../protocol/access/actions.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { retriedLetterOf } from '../../../protocol/letter-retry.ts';
import { dlqTopicOf, retryTopicOf } from '../../../protocol/names.ts';
import type { OperationName, RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Session } from '../../requests/session.ts';
import type { LetterOrigins } from '../../streams/retries/letter-origins.ts';
import { queueKey } from '../topics/state/topics.ts';
import { GroupAccess, letterTopicsOf } from './group-access.ts';

/** A range in a topic of retries or dead letters. The offsets are without the shift, and `to` is not included. */
interface Span {
  readonly topic: string;
  readonly from: number;
  readonly to: number;
}

type Offsets = readonly { readonly topic: string; readonly offset: number }[];

/**
 * Keeps a user from reading, skipping or deleting the retries and dead letters of other users' topics. The dispatcher
 * calls begin() for each request of a restricted session, and delays the handler until the check has passed. This class
 * finds the origins of the affected messages, and `GroupAccess` judges them.
 */
export class LetterChecks {
  readonly #context: BrokerContext;
  readonly #origins: LetterOrigins;
  readonly #isIntact: (batch: Uint8Array) => boolean;

  constructor(context: BrokerContext, origins: LetterOrigins, isIntact: (batch: Uint8Array) => boolean) {
    this.#context = context;
    this.#origins = origins;
    this.#isIntact = isIntact;
  }

  /**
   * @param raw is read only during the call
   * @returns null if the request needs no such check. Rejects with LedgerError NO_PERMISSION
   */
  begin(session: Session, operation: OperationName, request: unknown, raw: Uint8Array): Promise<void> | null {
    const groups = new GroupAccess(this.#context, session, operation);
    const topics = letterTopicsOf(operation, request);
    if (topics.length > 0) return this.#checkTopics(groups, topics);

    let spans: Span[] = [];
    if (operation === 'sendRetries') spans = this.#retried(session, request as RequestBody<'sendRetries'>, raw);
    else if (operation === 'offsetCommit') {
      const { group, offsets } = request as RequestBody<'offsetCommit'>;
      spans = this.#passed(groups, group, offsets);
    } else if (operation === 'groupRelease') {
      const { group, queues } = request as RequestBody<'groupRelease'>;
      spans = this.#passed(groups, group, queues);
    }
    return spans.length === 0 ? null : this.#checkSpans(groups, spans);
  }

  /**
   * The dead letters that a `sendRetries` would mark as retried. Parts that are damaged, or whose group the user may
   * not use, are left out: the send itself refuses them.
   */
  #retried(session: Session, { parts }: RequestBody<'sendRetries'>, raw: Uint8Array): Span[] {
    const { access, state } = this.#context;
    const spans: Span[] = [];
    let at = 0;
    for (const { sizeBytes } of parts) {
      const batch = raw.subarray(at, at + sizeBytes);
      at += sizeBytes;
      const letter = this.#isIntact(batch) ? retriedLetterOf(batch) : null;
      if (letter === null || !access.allows(session, onGroup(letter.group, 'Sub'))) continue;

      const topic = dlqTopicOf(letter.group);
      const from = state.shift.plain(letter.offset, 'message', topic, 0);
      spans.push({ topic, from, to: from + 1 });
    }
    return spans;
  }

  /** The retries that a commit would skip or repeat. None need a check unless the group is shared with other users. */
  #passed(groups: GroupAccess, group: string, offsets: Offsets): Span[] {
    const { state } = this.#context;
    const topic = retryTopicOf(group);
    const wanted = offsets.filter((each) => each.topic === topic && each.offset >= 0);
    const id = state.topics.named(topic)?.id;
    if (wanted.length === 0 || id === undefined || !groups.isShared(group)) return [];

    const committed = state.groups.named(group)?.offsets.get(queueKey(id, 0)) ?? 0;
    const ends = [committed, ...wanted.map(({ offset }) => state.shift.plain(offset, 'boundary', topic, 0))];
    return [{ topic, from: ends.reduce((a, b) => Math.min(a, b)), to: ends.reduce((a, b) => Math.max(a, b)) }];
  }

  async #checkTopics(groups: GroupAccess, topics: readonly string[]): Promise<void> {
    for (const topic of topics) throwIfRefused(groups.lettersRefusal(topic, await this.#origins.all(topic)));
  }

  async #checkSpans(groups: GroupAccess, spans: readonly Span[]): Promise<void> {
    for (const { topic, from, to } of spans) {
      // Behind the end, a message of any of the group's topics can arrive before the request is applied.
      const end = this.#context.state.topics.named(topic)?.queues[0]?.nextOffset ?? 0;
      if (to > end) throwIfRefused(groups.lettersRefusal(topic, []));

      const origins = await this.#origins.between(topic, from, to);
      for (const origin of origins) throwIfRefused(groups.letterRefusal(topic, origin));
    }
  }
}

function throwIfRefused(refusal: string | null): void {
  if (refusal !== null) throw new LedgerError('NO_PERMISSION', refusal);
}
