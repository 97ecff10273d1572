import { endTransaction } from '../../../client/transactions/transaction-end.ts';
import { formatTransactionId, parseTransactionId } from '../../../protocol/transaction-id.ts';
import type { GatewayCluster } from '../cluster.ts';
import { nameOf } from '../names.ts';
import type { OpenTransaction, ProducerGroups, Producers } from '../producer-groups.ts';
import type { ClientCall, RocketMqClient } from './client-call.ts';
import { Code, TransactionResolution, TransactionSource } from './definition/rocketmq-v2_pb.ts';
import { incoming } from './incoming.ts';
import { fitted } from './large-messages.ts';
import type { Request, Response } from './methods.ts';
import { OK, refusedAs, statusOf } from './status.ts';

/** Clients give up after 3 s. */
const END_TIMEOUT_MS = 2_500;
/** Space for the fields of a check other than its message. */
const COMMAND_BYTES = 512;

/**
 * A client that has ended transactions itself is asked for further ones only until this check. After that, all
 * publishers are asked.
 */
const CHECKS_OF_ONE = 3;
/** Maximum number of clients that are asked for the same transaction at once. */
const MAX_ASKED = 16;

/**
 * Ends the transactions of RocketMQ's clients, and asks them for outcomes that are missing. The name of a topic is that
 * of its producer group.
 */
export class Transactions implements Producers {
  readonly #publishersOf: (topic: string, cluster: GatewayCluster) => RocketMqClient[];
  readonly #groups: ProducerGroups;
  /** Clients that use transactions. The others publish to the same topics, but cannot answer. */
  readonly #able = new WeakSet<RocketMqClient>();
  #rotation = 0;

  /** @param publishersOf the connected clients that publish to the topic, with the login of this connection */
  constructor(groups: ProducerGroups, publishersOf: (topic: string, cluster: GatewayCluster) => RocketMqClient[]) {
    this.#groups = groups;
    this.#publishersOf = publishersOf;
    groups.serve(this);
  }

  /** Brokers may ask this gateway about transactions of these topics, also those of clients that are gone. */
  published({ cluster }: ClientCall, topics: readonly string[]): void {
    for (const topic of topics) this.#groups.join(cluster, topic);
  }

  async endTransaction(
    request: Request<'endTransaction'>,
    { client, cluster }: ClientCall,
  ): Promise<Response<'endTransaction'>> {
    const { resolution, source, transactionId } = request;
    this.#able.add(client);
    if (resolution === TransactionResolution.TRANSACTION_RESOLUTION_UNSPECIFIED) return { status: OK };
    try {
      const name = transactionOf(transactionId);
      await endTransaction(
        cluster.core,
        name,
        {
          producerGroup: nameOf(request.topic),
          outcome: resolution === TransactionResolution.COMMIT ? 'commit' : 'rollback',
          source: source === TransactionSource.SOURCE_SERVER_CHECK ? 'check' : 'producer',
        },
        END_TIMEOUT_MS,
      );
      return { status: OK };
    } catch (error) {
      return { status: statusOf(error) };
    }
  }

  has(topic: string, cluster: GatewayCluster): boolean {
    return this.#publishersOf(topic, cluster).length > 0;
  }

  async ask(open: OpenTransaction, cluster: GatewayCluster): Promise<void> {
    const { producerGroup: topic, check, message } = open;
    const clients = this.#publishersOf(topic, cluster);
    const transactionId = formatTransactionId(open);
    let isAsked = false;
    for (const client of this.#asked(clients, check)) {
      const half = await fitted(
        incoming(message, namespaceOf(client, topic)),
        client.settings?.userAgent?.language,
        COMMAND_BYTES,
      );
      if (half === null) continue;
      client.command({ case: 'recoverOrphanedTransactionCommand', value: { message: half, transactionId } });
      isAsked = true;
    }

    // These clients say "unknown" by silence. An outcome that follows is not affected.
    const unknown = { producerGroup: topic, outcome: 'unknown', source: 'check' } as const;
    if (isAsked) await endTransaction(cluster.core, open, unknown, END_TIMEOUT_MS);
  }

  /** The client that sent the message may be gone, and not all that publish to its topic can look up outcomes. */
  #asked(clients: readonly RocketMqClient[], check: number): RocketMqClient[] {
    const able = clients.filter((client) => this.#able.has(client));
    const rotation = this.#rotation++;
    if (able.length > 0 && check <= CHECKS_OF_ONE) return able.slice(rotation % able.length).slice(0, 1);
    const first = rotation % clients.length;
    return [...clients.slice(first), ...clients.slice(0, first)].slice(0, MAX_ASKED);
  }
}

/** The namespace in which a client publishes to a topic of the cluster. */
function namespaceOf({ settings }: RocketMqClient, topic: string): string {
  const topics = settings?.pubSub.case === 'publishing' ? settings.pubSub.value.topics : [];
  return topics.find((one) => nameOf(one) === topic)?.resourceNamespace ?? '';
}

function transactionOf(text: string): ReturnType<typeof parseTransactionId> {
  refusedAs(Code.INVALID_TRANSACTION_ID, () => parseTransactionId(text));
  return parseTransactionId(text);
}
