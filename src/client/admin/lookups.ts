/** Looks for a job or a key in the broker groups of its topic, also while it moves between them. */
import type { ErrorCode } from '../../protocol/errors.ts';
import type { RequestOp, Requests, Responses } from '../../protocol/operations.ts';
import { lacksTopic } from './every-group.ts';
import type { GroupPort } from './group-port.ts';

/**
 * A job that is moving can arrive after its new group has answered, and leave before the old one does. It moves at most
 * once under one route, so it is absent only if two looks under that route miss it.
 */
export async function lookInGroups<T>(
  port: GroupPort,
  topic: string,
  look: (brokerNames: readonly string[]) => Promise<T>,
  isMiss: (found: T) => boolean,
): Promise<T> {
  const routeVersion = (): number | undefined => port.core.router.topic(topic)?.route.version;
  let brokerNames = await port.brokerNames(topic);
  for (;;) {
    const version = routeVersion();
    const present = brokerNames.filter((brokerName) => !port.isFormerAndAway(topic, brokerName));
    // Only a miss waits for a former group that is down.
    const isPartial = present.length > 0 && present.length < brokerNames.length;
    let found = await look(isPartial ? present : brokerNames);
    if (isPartial && isMiss(found)) found = await look(brokerNames);
    if (brokerNames.length > 1 && isMiss(found)) found = await look(brokerNames);
    if (version === undefined || !isMiss(found)) return found;

    brokerNames = await port.brokerNames(topic);
    if (routeVersion() === version) return found;
  }
}

/**
 * Like lookInGroups(), with one request for all broker groups.
 * @param fatal errors that end the search at once
 * @returns the answers that are hits
 * @throws LedgerError TOPIC_NOT_FOUND; the error of a broker group, unless another one has a hit
 */
export async function findInGroups<O extends RequestOp>(
  port: GroupPort,
  op: O,
  request: Requests[O] & { readonly topic: string },
  isHit: (answer: Responses[O]) => boolean,
  fatal: readonly ErrorCode[] = [],
): Promise<Responses[O][]> {
  const { answers, failed } = await lookInGroups(
    port,
    request.topic,
    (brokerNames) => port.only(brokerNames).all(op, request, { fatal }),
    (look) => look.failed.every(lacksTopic) && !look.answers.some(({ body }) => isHit(body)),
  );

  const hits = answers.map(({ body }) => body).filter(isHit);
  const failure = failed.find((each) => !lacksTopic(each)) ?? (answers.length === 0 ? failed[0] : undefined);
  if (hits.length === 0 && failure !== undefined) throw failure.error;
  return hits;
}
