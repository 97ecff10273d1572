import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';

/** Each queue repeats its topic's name. With the longest names, this many stay below the limit for a request's header. */
const QUEUES_IN_A_REQUEST = 10_000;

/** The committed offsets of a consumer group in one broker group, in the order of the queues. −1 means none. */
export async function fetchOffsets(
  core: ClientCore,
  brokerName: string,
  group: string,
  queues: readonly { readonly topic: string; readonly queueId: number }[],
  timeoutMs?: number,
): Promise<number[]> {
  const answers: (readonly number[])[] = [];
  for (let from = 0; from < queues.length; from += QUEUES_IN_A_REQUEST) {
    const some = queues.slice(from, from + QUEUES_IN_A_REQUEST).map(({ topic, queueId }) => ({ topic, queueId }));
    const { body } = await core.askLeader(brokerName, Op.offsetFetch, { group, queues: some }, timeoutMs);
    answers.push(body.offsets);
  }
  return answers.flat();
}
