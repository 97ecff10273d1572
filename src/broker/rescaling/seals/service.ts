import { sleep } from '../../../io/waits.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { SEAL_MS } from '../../../protocol/operations/seals.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import { formatTransactionId } from '../../../protocol/transaction-id.ts';
import { changeOfRecord, versionAfter } from '../../admin/topics/state/topic-records.ts';
import { recordOf } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { StateLimits } from '../../limits.ts';
import type { Answer } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { HalfMessage } from '../../sending/transactions/state/half-messages.ts';

/** How often the leader looks for sealed topics that it must reopen. */
const CHECK_MS = 500;
/**
 * How long a seal waits for open transactions. The decider waits first and then the other broker groups, and both waits
 * must fit into SEAL_MS.
 */
const TRANSACTIONS_MS = 1_000;
const TRANSACTIONS_CHECK_MS = 20;
const MAX_NAMED_GROUPS = 20;

/**
 * # Keeping the order of keys while queues change
 *
 * When a topic gets other queues, most ordering keys move to another queue. A consumer could then get a key's newer
 * message from the new queue while an older one still waits in the old queue. A *seal* prevents that: it records where
 * each queue ended at the change, and a consumer group gets the messages behind it only when it has finished those
 * before it. docs/internals/decisions/0044-seals.md has the reasons and the failures.
 *
 * ## One key that moves
 *
 * Version 3 of the topic `orders` has one queue in each of the broker groups A and B, and is to get two in each. That
 * moves the key `order-17` from queue 0 of A to queue 1 of B. The consumer group `billing` has order by key. Its
 * message of `order-17` at offset 90 in A has failed, and waits for a retry at 12:10.
 *
 *  1. Seal. At 12:00, the command (`client/admin/topics/topic-seal.ts`) sends `topicSeal` to A and then to B. This
 *     service logs it. From now on, both refuse batches whose queue a key has chosen, and producers send them again. A
 *     is first in the placement, so it is the *decider*: if the command died now, A would write version 4 with the old
 *     queues after 5 s, which opens the topic again.
 *  2. Change. The command writes version 4 with the new queues. When a broker group applies it, `state/seals.ts`
 *     records a `Seal`: in A, queue 0 ends at offset 100, and `billing` waits. A batch that was placed by version 3 now
 *     gets ROUTE_CHANGED, and its producer places it again. So the next message of `order-17` gets offset 0 in queue 1
 *     of B, which is behind B's seal.
 *  3. Wait. `billing` soon finishes all other messages before the seals. B's leader tells A's leader that it has
 *     finished (`waits.ts`). A's leader tells B's each second which keys are still unfinished (`unfinished-keys.ts`),
 *     as a Bloom filter that has `order-17`. So B delivers the messages of other keys, and keeps that one back. With
 *     order by queue, all messages behind the seal would wait (but see `order-by-key.ts`).
 *  4. Pass. At 12:10, the retry succeeds. A's leader proposes `sealsPass` for `billing` and tells B's leader, which
 *     proposes the same. Both raise their fencing tokens above the highest one that they have heard of. B now delivers
 *     offset 0. A seal is deleted when no consumer group waits at it.
 */
export class SealService implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #unversionedSenders: (topicId: number) => string[];
  dueMs = 0;
  slot = -1;

  /**
   * @param unversionedSenders names the connected producers whose batches have no route version, so that a seal cannot
   * stop them
   */
  constructor(context: BrokerContext, commands: PendingCommands, unversionedSenders: (topicId: number) => string[]) {
    this.#context = context;
    this.#commands = commands;
    this.#unversionedSenders = unversionedSenders;
  }

  /**
   * Answers `topicSeal` (step 1). The answer names the producers whose messages may lose their order, for the operator.
   */
  seal({ topic, topicId: incarnation, version, purpose }: RequestBody<'topicSeal'>): Answer<'topicSeal'> {
    const seal = { type: 'topicSeal', name: topic, incarnation, version, purpose, isLenient: false } as const;
    return change({
      command: () => {
        // A transaction that has already been checked will hardly end within the wait. So the seal is refused before it
        // is logged, since it would stop the topic's keyed sends for SEAL_MS in vain.
        this.#refuseKeyed(this.#openIn(this.#idOf(topic)).filter(({ checks }) => checks > 0));
        return seal;
      },
      logged: ['topic seal', { topic, version, purpose }],
      subject: { topic },
      cause: (code) => this.#causeOf(code, topic, version),
      response: async () => {
        // Sends were accepted until the seal was applied, and some may still be in the log behind it. A second seal
        // changes nothing, but is applied after them, so the answer includes their producers and transactions.
        if (!this.#context.replica.allApplied()) await this.#commands.commit(seal);

        const topicId = this.#idOf(topic);
        return { unversioned: [...this.#unversionedSenders(topicId), ...(await this.#awaitTransactions(topicId))] };
      },
    });
  }

  /**
   * Waits for the topic's open transactions. One that commits after the change places its message in the old queue, but
   * behind the seal.
   * @returns the producers that take too long
   * @throws as #refuseKeyed()
   */
  async #awaitTransactions(topicId: number): Promise<string[]> {
    const { clock, state } = this.#context;
    const { halfMessages } = state.transactions;
    const endMs = clock.monotonicMs() + TRANSACTIONS_MS;

    let open = this.#openIn(topicId);
    while (open.length > 0 && clock.monotonicMs() < endMs) {
      await sleep(clock, TRANSACTIONS_CHECK_MS);
      open = open.filter(({ transaction }) => halfMessages.get(transaction) !== undefined);
    }
    this.#refuseKeyed(open);

    const groups = [...new Set(open.map(({ producerGroup }) => producerGroup))];
    return groups.slice(0, MAX_NAMED_GROUPS).map((group) => `producer group ${group} (open transaction)`);
  }

  #openIn(topicId: number): HalfMessage[] {
    return [...this.#context.state.transactions.halfMessages.all()].filter((half) => half.topicId === topicId);
  }

  /**
   * Fails if an open transaction has an ordering key or a delay.
   *
   * The waitlist of a key stays in its old queue, so later messages would overtake those in it. A message that is in no
   * waitlist yet may still join one. A delayed message would get its timer only after the walk that brings such
   * messages to their keys, and the state does not say whether it has a key.
   * @throws LedgerError IN_PROGRESS
   */
  #refuseKeyed(open: readonly HalfMessage[]): void {
    const { brokerName, transactions } = this.#context.state;
    const keyed = open.find(({ keyHash, dueMs }) => keyHash !== undefined || dueMs !== undefined);
    if (keyed === undefined) return;

    const first = transactions.waitlists.firstFor(keyed);
    const what = first.keyHash === undefined ? 'a delay' : 'an ordering key';
    const cause = `transaction ${formatTransactionId({ ...first, brokerName })} of producer group ${first.producerGroup} has ${what}, and is still open`;
    throw new LedgerError('IN_PROGRESS', `${cause}: let it end, or decide it with \`ledgermq transaction\``);
  }

  #idOf(topic: string): number {
    return this.#context.state.topics.named(topic)?.id ?? 0;
  }

  #causeOf(code: ErrorCode, topic: string, version: number): string | undefined {
    if (code === 'TOPIC_CONFLICT') {
      const isSealed = this.#context.state.seals.sealing.get(this.#idOf(topic))?.[0] === version;
      return isSealed
        ? `another command is changing ${topic}, which takes up to ${SEAL_MS} ms`
        : `${topic} was changed meanwhile`;
    }
    if (code !== 'TOO_MANY') return undefined;
    const [group] = this.#context.state.seals.of(this.#idOf(topic))[0]?.waiting ?? [];
    const cause = `consumer group ${group} has messages from before the last ${StateLimits.maxSealsPerTopic} changes of ${topic}`;
    return `${cause}: let it finish them, or run 'ledgermq group end-wait ${group}'`;
  }

  afterApply(): void {
    const { deadlines, leadership, state } = this.#context;
    if (state.seals.sealing.size > 0 && this.slot < 0 && leadership.ready) deadlines.set(this, CHECK_MS);
  }

  /**
   * Reopens the topics whose command has not written the next record within SEAL_MS. Only the decider does that. Its
   * record has the old placement and the version that the new one would have had, so a late record of the command is
   * refused.
   */
  due(): void {
    const { leadership, metrics, replica, state } = this.#context;
    if (!leadership.ready) return;

    for (const [topicId, [, , , sinceMs]] of state.seals.sealing) {
      const topic = state.topics.withId(topicId);
      if (topic?.placement[0]?.brokerName !== state.brokerName || replica.logTimeMs() < sinceMs + SEAL_MS) continue;
      const record = recordOf(topic);
      this.#commands.propose(changeOfRecord({ ...record, version: versionAfter(record) }), (error) => {
        if (error === null) metrics.event('topic reopened', { topic: topic.name });
      });
    }
    this.afterApply();
  }
}
