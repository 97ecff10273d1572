import { itemError } from '../../../protocol/item-errors.ts';
import { MAX_OFFSETS_PER_COMMIT } from '../../../protocol/operations/offsets.ts';
import { Op } from '../../../protocol/operations.ts';
import type { GatewayCluster } from '../cluster.ts';

/** Longer than an election: most commits are one-way, and the last one of a consumer is never repeated. */
const COMMIT_TIMEOUT_MS = 10_000;

/** A consumer at one broker group. */
export interface Committer {
  readonly cluster: GatewayCluster;
  readonly brokerName: string;
  readonly group: string;
  /** Empty if the gateway does not know the client. */
  readonly member: string;
}

interface Offset {
  readonly topic: string;
  readonly queueId: number;
  readonly offset: number;
}

interface Round {
  /** By queue. */
  readonly offsets: Map<string, Offset>;
  isSent: boolean;
  /** The errors, by queue. */
  readonly done: Promise<ReadonlyMap<string, Error>>;
}

const keyOf = ({ cluster, brokerName, group, member }: Committer): string =>
  `${cluster.owner}\n${brokerName}\n${group}\n${member}`;

/**
 * Clients commit with each pull, and the last commit wins even if it is lower. So only one request is under way for a
 * consumer, and the next one has the last offset of each queue.
 */
export class OffsetCommits {
  readonly #last = new Map<string, Round>();

  /** @returns the error, if the offset was not stored. Never rejects */
  async commit(committer: Committer, offset: Offset): Promise<Error | undefined> {
    const key = keyOf(committer);
    const last = this.#last.get(key);
    const round =
      last === undefined || last.isSent || last.offsets.size >= MAX_OFFSETS_PER_COMMIT
        ? this.#begin(committer, last)
        : last;
    const queue = `${offset.topic} ${offset.queueId}`;
    round.offsets.set(queue, offset);
    return (await round.done).get(queue);
  }

  /** Waits for the offsets that were given so far. */
  async settled(committer: Committer): Promise<void> {
    await this.#last.get(keyOf(committer))?.done;
  }

  #begin(committer: Committer, before: Round | undefined): Round {
    const key = keyOf(committer);
    const done = Promise.resolve(before?.done).then(async () => {
      round.isSent = true;
      const errors = await send(committer, round.offsets);
      if (this.#last.get(key) === round) this.#last.delete(key);
      return errors;
    });
    const round: Round = { offsets: new Map(), isSent: false, done };
    this.#last.set(key, round);
    return round;
  }
}

async function send({ cluster, brokerName, group, member }: Committer, byQueue: Round['offsets']): Round['done'] {
  const queues = [...byQueue.keys()];
  try {
    const request = { group, member, epoch: 0, offsets: [...byQueue.values()], rewinds: true };
    const { body } = await cluster.core.askLeader(brokerName, Op.offsetCommit, request, COMMIT_TIMEOUT_MS);
    return new Map(
      body.errors.flatMap((error, at) =>
        error === 0 ? [] : [[queues[at] as string, itemError(body, error, 'cannot commit')] as const],
      ),
    );
  } catch (error) {
    return new Map(queues.map((queue) => [queue, error as Error]));
  }
}
