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

const CHECK_MS = 500;
/** The decider waits first, and then the other broker groups, all within SEAL_MS. */
const TRANSACTIONS_MS = 1_000;
const TRANSACTIONS_CHECK_MS = 20;
const MAX_NAMED_GROUPS = 20;

/** Seals topics, and reopens those whose new placement does not come. */
export class SealService implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #unversionedSenders: (topicId: number) => string[];
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands, unversionedSenders: (topicId: number) => string[]) {
    this.#context = context;
    this.#commands = commands;
    this.#unversionedSenders = unversionedSenders;
  }

  seal({ topic, topicId: incarnation, version, purpose }: RequestBody<'topicSeal'>): Answer<'topicSeal'> {
    const seal = { type: 'topicSeal', name: topic, incarnation, version, purpose, isLenient: false } as const;
    return change({
      command: () => {
        // These will hardly end in time, and a seal in vain stops the topic's keyed sends for SEAL_MS.
        this.#refuseKeyed(this.#openIn(this.#idOf(topic)).filter(({ checks }) => checks > 0));
        return seal;
      },
      logged: ['topic seal', { topic, version, purpose }],
      subject: { topic },
      cause: (code) => this.#causeOf(code, topic, version),
      response: async () => {
        // Sends were accepted until the seal was applied. A second one changes nothing, and is applied after them.
        if (!this.#context.replica.allApplied()) await this.#commands.commit(seal);

        const topicId = this.#idOf(topic);
        return { unversioned: [...this.#unversionedSenders(topicId), ...(await this.#awaitTransactions(topicId))] };
      },
    });
  }

  /**
   * A later commit would place its message in its key's old queue, but behind the seal.
   * @returns the producers that take too long @throws as #refuseKeyed()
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
   * The line of a key stays in its old queue, so later messages would overtake it. A message that is in no line yet may
   * still join one. A delayed one would get its timer after the walk that brings such messages to their keys, and the
   * state does not say whether it has a key.
   * @throws LedgerError IN_PROGRESS
   */
  #refuseKeyed(open: readonly HalfMessage[]): void {
    const { brokerName, transactions } = this.#context.state;
    const keyed = open.find(({ keyHash, dueMs }) => keyHash !== undefined || dueMs !== undefined);
    if (keyed === undefined) return;

    const first = transactions.lines.firstFor(keyed);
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
   * Only the first broker group of a topic decides. Its record takes the version that the new placement would have had.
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
