import { type KeyTopicsRequest, MAX_KEY_TOPICS } from '../../../protocol/operations/messages.ts';
import type { ResponseBody } from '../../../protocol/operations.ts';
import { checkKey } from '../../../protocol/properties.ts';
import { keyHash } from '../../../protocol/record-batch-encoder.ts';
import type { Viewer } from '../../admin/access/access.ts';
import type { BrokerContext } from '../../context.ts';
import type { MessageIdIndex } from '../../ports.ts';
import { scopedKeyHash } from '../../sending/dedup/state/indexed-keys.ts';

/** An answer ends after this time, and names the topic id at which the next request continues. */
const MAX_PAGE_MS = 500;

type Times = Pick<KeyTopicsRequest, 'fromTimeMs' | 'toTimeMs'>;
const ALL_TIMES: Times = { fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER };

/**
 * The first step of a search by key that names no topic: finds the topics that may have the key, among those that the
 * viewer may read. The index mixes the topic into each hash, so it is searched once for each topic. No message is read:
 * a topic may be named although its message is gone, or has another key with the same hash.
 * @throws LedgerError BAD_NAME (key), INTERNAL (the index is damaged)
 */
export async function topicsWithKey(
  context: BrokerContext,
  ids: MessageIdIndex,
  viewer: Viewer,
  request: KeyTopicsRequest,
): Promise<ResponseBody<'keyTopics'>> {
  const { access, clock, scheduler, state } = context;
  const has = request.isDedupKey ? dedupKeyTest(context, ids, request) : keyTest(ids, request);
  const endMs = clock.monotonicMs() + MAX_PAGE_MS;
  const topics: string[] = [];
  for (const { id, name } of state.topics.public()) {
    if (scheduler.shouldYield()) await scheduler.pause('background');
    if (id < request.from || !access.mayRead(viewer, name)) continue;
    if (await has(id)) topics.push(name);
    if (topics.length === MAX_KEY_TOPICS || clock.monotonicMs() > endMs) return { topics, next: id + 1 };
  }
  return { topics };
}

type Test = (topicId: number) => boolean | Promise<boolean>;

function keyTest(ids: MessageIdIndex, { key, fromTimeMs, toTimeMs }: KeyTopicsRequest): Test {
  checkKey(key);
  const hash = keyHash(key);
  return (topicId) => isIndexed(ids, topicId, hash, { fromTimeMs, toTimeMs });
}

/**
 * The state's tables have the deduplication keys that are taken now. The index also has those of jobs that have ended.
 */
function dedupKeyTest({ state, replica }: BrokerContext, ids: MessageIdIndex, request: KeyTopicsRequest): Test {
  const key = Buffer.from(request.key);
  const nowMs = replica.logTimeMs();
  return async (topicId) => {
    if ((state.jobKeys.find(topicId, key, null, nowMs) ?? state.dedupKeys.find(topicId, key, nowMs)) !== null)
      return true;

    for (const group of [...state.jobKeys.groupsOf(topicId), null])
      if (await isIndexed(ids, topicId, scopedKeyHash({ key, group }), ALL_TIMES)) return true;
    return false;
  };
}

async function isIndexed(ids: MessageIdIndex, topicId: number, hash: number, times: Times): Promise<boolean> {
  const hits = await ids.findKey(topicId, hash, { ...times, beforePosition: Number.MAX_SAFE_INTEGER, max: 1 });
  return hits.positions.length > 0 || hits.restBefore !== null;
}
