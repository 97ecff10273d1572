import type { SettingName } from '../../../src/broker/admin/settings/state/settings.ts';
import type { BrokerLimits } from '../../../src/broker/limits.ts';
import { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { errorCodeOf } from '../../../src/protocol/errors.ts';
import { formatMessageId } from '../../../src/protocol/message-id.ts';
import type {
  FinalOutcome,
  TransactionCheckPush,
  TransactionOutcome,
} from '../../../src/protocol/operations/transactions.ts';
import { Op, type Responses } from '../../../src/protocol/operations.ts';
import { type BatchOptions, BrokerHarness, makeBatch } from './fake-broker.ts';
import type { FakeSession } from './fake-session.ts';
import { MemoryIds, MemoryQueues } from './fake-stores.ts';
import { newTopic } from './topic-requests.ts';

const ID_HIGH = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
export const GROUP = 'payments';

/** A half message that was stored. */
export interface Half {
  readonly transaction: number;
  readonly messageId: string;
  readonly producerGroup: string;
}

/** A leader with topics T and U of two queues each, and producers. */
export class TransactionBroker {
  readonly harness: BrokerHarness;
  readonly session: FakeSession;
  #ids = 0;

  constructor(
    limits: Partial<BrokerLimits> = {},
    settings: Partial<Record<SettingName, number>> = {},
    segmentBytes?: number,
  ) {
    this.harness = new BrokerHarness(limits, segmentBytes, settings);
    this.session = this.harness.session();
    this.lead();
    for (const topic of ['T', 'U'])
      this.harness.ask(this.session, Op.topicPut, newTopic(this.harness, topic, { queues: 2 }));
  }

  /** Makes this replica the leader, again if necessary. State that was only in the leader's memory is lost. */
  lead(): void {
    const { replica } = this.harness;
    if (replica.role().role === 'leader') replica.follow(replica.role().term + 1);
    replica.leadReady();
    replica.settle();
  }

  /** Advances log time and the clock together. */
  pass(ms: number): void {
    this.harness.replica.passTime(ms);
    this.harness.clock.advance(ms);
    this.harness.replica.settle();
  }

  /** @returns the ack: [error, number of the transaction] */
  sendHalf(
    options: BatchOptions = {},
    topic = 'T',
    queueId = 0,
  ): { readonly ack: unknown[]; readonly messageId: string } {
    const idLow = options.idLow ?? ++this.#ids;
    const batch = makeBatch({ producerId: 1_000 + idLow, idLow, half: GROUP, ...options });
    const ack = this.harness.sent(this.session, topic, queueId, batch);
    return { ack, messageId: formatMessageId({ high: ID_HIGH, low: idLow }) };
  }

  half(options: BatchOptions = {}, topic = 'T', queueId = 0): Half {
    const { ack, messageId } = this.sendHalf(options, topic, queueId);
    if (ack[0] !== 0) throw new Error(`the half message was refused: ${String(ack)}`);
    return { transaction: ack[1] as number, messageId, producerGroup: options.half ?? GROUP };
  }

  /** @returns the offset, or the error code */
  end(half: Half, outcome: TransactionOutcome): number | string {
    const answer = this.harness.ask(this.session, Op.transactionEnd, {
      ...half,
      outcome,
      source: 'producer',
    }) as unknown;
    return typeof answer === 'string' ? answer : (answer as Responses[typeof Op.transactionEnd]).offset;
  }

  /** @returns the response, or the error code */
  join({ transaction, messageId }: Half): unknown {
    return this.harness.ask(this.session, Op.transactionJoin, { transaction, messageId });
  }

  /** @param passed ids of messages that are ahead in its line */
  overtake({ transaction, messageId }: Half, passed: readonly string[]): void {
    this.harness.ask(this.session, Op.transactionPass, { transaction, messageId, passing: messageId, passed });
  }

  /**
   * Sends outcomes in one request.
   * @returns for each the offset or the error code; or the code with which the request was refused
   */
  endAll(outcomes: readonly FinalOutcome[], producerGroup = GROUP): (number | string)[] | string {
    const answer = this.harness.ask(this.session, Op.transactionOutcomes, { producerGroup, outcomes }) as unknown;
    if (typeof answer === 'string') return answer;
    const { results } = answer as Responses[typeof Op.transactionOutcomes];
    return outcomes.map((_, i) =>
      results[2 * i] === 0 ? (results[2 * i + 1] as number) : errorCodeOf(results[2 * i] as number),
    );
  }

  heartbeat(session: FakeSession, group = GROUP, leave = false): unknown {
    return this.harness.ask(session, Op.producerHeartbeat, { group, leave });
  }

  /** Answers the latest check of each open transaction with `unknown`, so that the next one counts. */
  answerUnknown(): void {
    for (const { transaction, messageId, producerGroup } of this.harness.machine.transactions.halfMessages.all()) {
      const answer = { transaction, messageId, producerGroup, outcome: 'unknown', source: 'check' } as const;
      this.harness.ask(this.session, Op.transactionEnd, answer);
    }
  }

  checksOf(session: FakeSession): TransactionCheckPush[] {
    return session.pushes as TransactionCheckPush[];
  }

  /** [offset, last byte] of each batch that consumers of a queue see. */
  visible(topic = 'T', queueId = 0): [number, number][] {
    const requestId = this.harness.pull(this.session, { topic, queueId });
    const { batches } = this.session.answers.get(requestId) as Responses[typeof Op.pull];
    let at = 0;
    return batches.map(({ baseOffset, sizeBytes }) => {
      at += sizeBytes;
      return [baseOffset, (this.session.raws.get(requestId) as Uint8Array)[at - 1] as number];
    });
  }

  /** Copies of the state: one replayed from the log alone, one restored from a snapshot of this broker. */
  copies(): { readonly replayed: BrokerStateMachine; readonly restored: BrokerStateMachine } {
    const { machine, replica, queues } = this.harness;
    const replayed = new BrokerStateMachine({
      brokerName: 'broker-a',
      queues: new MemoryQueues(),
      ids: new MemoryIds(),
    });
    replica.replay(replayed, 1, replica.appliedIndex());
    const restored = new BrokerStateMachine({ brokerName: 'broker-a', queues, ids: new MemoryIds() });
    if (!restored.restore(machine.snapshot())) throw new Error('the queues do not cover the state');
    return { replayed, restored };
  }
}
