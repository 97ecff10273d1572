import { Op, type RequestBody } from '../../../protocol/operations.ts';
import { unless } from './codes.ts';
import type { Answer, RemotingConnection } from './connection.ts';
import { Fields } from './fields.ts';
import type { OffsetCommits } from './offset-commits.ts';
import { REQUEST_TIMEOUT_MS, type RemotingRequest } from './request.ts';

/**
 * The locks of orderly consumers.
 *
 * Clients do not wait for an unlock, and may lock the queue again on another connection before it takes effect. So an
 * unlock covers only the locks up to the last answer that its own connection got. It leaves a later lock to expire:
 * that costs time, but never order. Requests do not name a lock. So a renewal and an unlock that both arrive late on a
 * closed connection can end the client's newer lock. The client notices that at its next renewal.
 */
export class Locking {
  readonly #commits: OffsetCommits;
  /** By broker group: the log index of the last lock request that was answered. */
  readonly #answered = new WeakMap<RemotingConnection, Map<string, number>>();

  constructor(commits: OffsetCommits) {
    this.#commits = commits;
  }

  async lock(request: RemotingRequest): Promise<Answer> {
    const { cluster, connection } = request;
    const { brokerName, ...locks } = locksOf(request);

    const asked = cluster.core.askLeader(brokerName, Op.groupLock, locks, REQUEST_TIMEOUT_MS);
    const reply = await unless('GROUP_NOT_FOUND', asked);
    // The client's first heartbeat is still on its way. Its join makes it ask again.
    if (reply === null) return { body: JSON.stringify({ lockOKMQSet: [] }) };

    const { index, errors } = reply.body;
    this.#answered.getOrInsertComputed(connection, () => new Map()).set(brokerName, index);

    const locked = locks.queues.filter((_, at) => errors[at] === 0);
    const lockOKMQSet = locked.map((queue) => ({ brokerName, ...queue }));
    return { body: JSON.stringify({ lockOKMQSet }) };
  }

  async unlock(request: RemotingRequest): Promise<Answer> {
    const { cluster, connection } = request;
    const { brokerName, ...locks } = locksOf(request);

    // Read before any wait: a renewal that is still under way may be as late as this request.
    const upToIndex = this.#answered.get(connection)?.get(brokerName);
    if (upToIndex === undefined) return {};

    // The next holder must find the last offset of this one.
    for (const member of [locks.member, '']) {
      await this.#commits.settled({ cluster, brokerName, group: locks.group, member });
    }

    await cluster.core.askLeader(brokerName, Op.groupUnlock, { ...locks, upToIndex }, REQUEST_TIMEOUT_MS);
    return {};
  }
}

function locksOf(request: RemotingRequest): RequestBody<'groupLock'> & { readonly brokerName: string } {
  const body = Fields.ofJson(request.body);
  const mqSet = body.objects('mqSet');

  // Clients send one request for each broker group.
  const brokerName = mqSet[0]?.text('brokerName') ?? request.brokerName;
  const queues = mqSet
    .filter((queue) => queue.text('brokerName') === brokerName)
    .map((queue) => ({ topic: queue.text('topic'), queueId: queue.integer('queueId') }));
  return { brokerName, group: body.text('consumerGroup'), member: body.text('clientId'), queues };
}
