import type { DeadLetter } from '../../../../src/client/admin/dead-letter.ts';
import type { DeadLetters } from '../../../../src/client/admin/dead-letters.ts';
import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import type { ReplicaView } from '../../../../src/client/admin/replicas.ts';
import { assertApplied, TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { Cluster } from '../../../../src/dashboard/cluster.ts';
import { Query } from '../../../../src/dashboard/rows.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import type { RaftStatus } from '../../../../src/protocol/operations/replicas.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { Perm } from '../../../../src/protocol/perm.ts';
import { BrokerGroups } from '../broker-groups.ts';

export const query = (fields: Record<string, string> = {}): Query => new Query(new URLSearchParams(fields));

export const intercepted = (cluster: Cluster, interceptor: Interceptor): Cluster => ({
  ...cluster,
  port: cluster.port.through(interceptor),
});

/**
 * Broker groups a and b without a network, as the dashboard sees them. Their state machines are real; replicas and dead
 * letters are made up.
 */
export class FakeCluster {
  readonly groups = new BrokerGroups('a', 'b');
  readonly clock = this.groups.clock;
  views: ReplicaView[] = ['a', 'b'].flatMap((brokerName) => [1, 2, 3].map((id) => replica(brokerName, id)));
  readonly letters = new Map<string, DeadLetter>();
  /** Offsets of the dead letters that were asked for. */
  readonly deadLettersRead: number[] = [];
  /** Actions that reached the cluster. */
  readonly done: string[] = [];

  /** Creates a topic with 40 messages in each queue. */
  async withTopic(topic: string, queues = 2): Promise<void> {
    await this.port().admin.createTopic(topic, { queues });
    for (const brokerName of ['a', 'b'])
      for (let queueId = 0; queueId < queues; queueId++) this.groups.store(brokerName, topic, queueId, 40);
  }

  async commit(group: string, topic: string, brokerName: string, queueId: number, offset: number): Promise<void> {
    await this.groups.port().ask(brokerName, Op.groupResetOffset, { group, topic, queueId, offset });
  }

  port(): Cluster {
    const port = this.groups.port();
    const topics = new TopicAdmin(port);
    return {
      port,
      clock: this.clock,
      endpoints: ['ws://broker:7460'],
      send: async ({ topic }) => ({ msgId: `id-${this.done.push(`send ${topic}`)}` }),
      replicas: async () => this.views,
      messages: {
        range: async ({ topic, brokerName, queueId }) => {
          const { body } = await port.askLeader(brokerName, Op.topicList, { topics: [topic] });
          const { minOffset, maxOffset } = body.topics[0]?.queues[queueId] ?? { minOffset: 0, maxOffset: 0 };
          return { minOffset, maxOffset, timeOffset: maxOffset };
        },
        pull: async (_queue, offset) => ({ messages: [], nextOffset: offset, minOffset: 0, maxOffset: 0 }),
      },
      admin: {
        createTopic: async (topic: string, { queues = 8 } = {}) => {
          const outcome = await topics.create(topic, {
            queues,
            perm: Perm.readWrite,
            messageType: 'normal',
            replication: 0,
          });
          assertApplied(outcome);
          return [{ ...outcome.record }];
        },
        updateTopic: async (topic: string, { queues }) => {
          const outcome = await topics.update(topic, { queues });
          assertApplied(outcome);
          return [{ ...outcome.record }];
        },
        deleteTopic: async (topic: string) => {
          this.done.push(`delete ${topic}`);
          for (const outcome of await topics.delete(topic)) assertApplied(outcome);
        },
        cancelDelayed: async (id) => void this.done.push(`cancel ${id}`),
        transferLeadership: async (brokerName, target = 0) => {
          this.done.push(`transfer ${brokerName} ${target}`);
          return target;
        },
        deadLetters: () => this.#deadLetters(),
      },
    };
  }

  addDeadLetter(offset: number, replays: number, topic = 'orders'): void {
    const message = {
      hasBody: true,
      hasSoundProperties: true,
      body: Buffer.from('1'),
      tag: undefined,
      keys: [],
      properties: {},
    };
    const origin = { topic, brokerName: 'a', queueId: 0, offset: 1 };
    const past = { attempts: 3, reason: 'Error: no', member: 'web-1', deadTimeMs: 5, replays, lastReplayMs: null };
    const letter = {
      brokerName: 'a',
      offset,
      message: message as unknown as ReceivedMessage,
      msgId: `id-${offset}`,
      origin,
      ...past,
    };
    this.letters.set(`a:${offset}`, letter);
  }

  #deadLetters(): DeadLetters {
    return {
      pageAt: async ({ brokerName, offset }: DeadLetter) => {
        this.deadLettersRead.push(offset);
        if (this.groups.away.has(brokerName)) throw new LedgerError('NO_ROUTE', `${brokerName} has no leader`);
        return [...this.letters.values()].filter((each) => each.brokerName === brokerName && each.offset >= offset);
      },
      get: () => Promise.reject(new LedgerError('MESSAGE_NOT_FOUND')),
      replayOf: (letter: DeadLetter, changes: object) => ({ letter, changes }),
      replayPage: async (replays: { letter: DeadLetter; changes: object }[]) =>
        new Map(
          replays.map(({ letter, changes }) => {
            this.done.push(`replay ${letter.offset} ${JSON.stringify(changes)}`);
            return [letter, { status: 'fulfilled', value: { ...letter.origin, msgId: letter.msgId, offset: 90 } }];
          }),
        ),
    } as unknown as DeadLetters;
  }
}

/** Replica 1 leads; all have the same log. */
export function replica(brokerName: string, replicaId: number, change: Partial<RaftStatus> = {}): ReplicaView {
  const peers = [2, 3].map((id) => ({ replicaId: id, matchIndex: 50_000, silentMs: 3 }));
  const role = replicaId === 1 ? 'leader' : 'follower';
  const status = {
    brokerName,
    replicaId,
    role,
    term: 4,
    leader: 1,
    lastIndex: 50_000,
    voters: [1, 2, 3],
    peers: role === 'leader' ? peers : [],
  };
  return {
    brokerName,
    replicaId,
    endpoint: `ws://${brokerName}-${replicaId}:7460`,
    status: { ...status, ...change } as unknown as RaftStatus,
  };
}
