import { ReceivedBatch, type ReceivedMessage } from '../../client/messages/message.ts';
import { ProducerHeartbeats } from '../../client/transactions/producer-heartbeats.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { TransactionCheckPush } from '../../protocol/operations/transactions.ts';
import { Op } from '../../protocol/operations.ts';
import type { TransactionName } from '../../protocol/transaction-id.ts';
import type { GatewayCluster } from './cluster.ts';

const GET_TIMEOUT_MS = 2_500;
const NO_OFFSET = -1;
const LOOK_MS = 60_000;

/** A transaction whose outcome a broker asks for. */
export interface OpenTransaction extends TransactionName, TransactionCheckPush {
  readonly message: ReceivedMessage;
}

/** The connected producers of one protocol. */
export interface Producers {
  has(group: string, cluster: GatewayCluster): boolean;
  /** The producers answer later, with requests of their own. */
  ask(transaction: OpenTransaction, cluster: GatewayCluster): void | Promise<void>;
}

/**
 * Makes this gateway a member of its clients' producer groups, and passes the brokers' questions about transactions on
 * to them.
 */
export class ProducerGroups {
  readonly #protocols: Producers[] = [];
  /** By cluster and name. */
  readonly #groups = new Map<GatewayCluster, Map<string, ProducerHeartbeats>>();
  readonly #clock: Clock;
  #timer: Timer;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#timer = this.#arm();
  }

  serve(producers: Producers): void {
    this.#protocols.push(producers);
  }

  /** Brokers may ask this gateway about transactions of the group, also those of clients that are gone. */
  join(cluster: GatewayCluster, group: string): void {
    if (cluster.isClosed) return;
    let groups = this.#groups.get(cluster);
    if (groups === undefined) {
      groups = new Map();
      this.#groups.set(cluster, groups);
      cluster.onClose(() => this.#forget(cluster));
      cluster.onTransactionCheck = (brokerName, push) =>
        void this.#check(cluster, brokerName, push).catch(() => undefined);
    }
    if (!groups.has(group)) groups.set(group, new ProducerHeartbeats(cluster.core, group));
  }

  /** Leaves the group unless it has a producer here. The broker then asks another gateway. */
  leaveIfEmpty(cluster: GatewayCluster, group: string): void {
    if (this.#protocols.some((producers) => producers.has(group, cluster))) return;
    const groups = this.#groups.get(cluster);
    groups?.get(group)?.close();
    groups?.delete(group);
  }

  close(): void {
    this.#clock.clearTimer(this.#timer);
    for (const cluster of this.#groups.keys()) this.#forget(cluster);
  }

  /** Without this, each group that has ever had a producer here would cost requests for ever. */
  #arm(): Timer {
    return this.#clock.setTimer(LOOK_MS, () => {
      for (const [cluster, groups] of this.#groups)
        for (const group of [...groups.keys()]) this.leaveIfEmpty(cluster, group);
      this.#timer = this.#arm();
    });
  }

  #forget(cluster: GatewayCluster): void {
    for (const heartbeats of this.#groups.get(cluster)?.values() ?? []) heartbeats.close();
    this.#groups.delete(cluster);
  }

  async #check(cluster: GatewayCluster, brokerName: string, push: TransactionCheckPush): Promise<void> {
    const { transaction, messageId, producerGroup } = push;
    const protocols = this.#protocols.filter((producers) => producers.has(producerGroup, cluster));
    if (protocols.length === 0) {
      this.leaveIfEmpty(cluster, producerGroup);
      return;
    }
    const { body, raw } = await cluster.core.askLeader(
      brokerName,
      Op.transactionGet,
      { transaction, messageId },
      GET_TIMEOUT_MS,
    );
    const queue = { topic: body.topic, brokerName, queueId: body.queueId };
    const message = new ReceivedBatch(raw, queue, NO_OFFSET, body.storedMs).at(NO_OFFSET);
    for (const producers of protocols) await producers.ask({ ...push, brokerName, message }, cluster);
  }
}
