import { LedgerError } from '../../../protocol/errors.ts';
import { PushKind, type RequestBody } from '../../../protocol/operations.ts';
import { queueKey } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { type Answer, type Asking, reportChange } from '../../requests/answers.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { isBroadcasting, isSelfAssigned } from './state/groups.ts';

/**
 * Answers `ledgermq group skip --offset`: asks the owner of a stream's queue to give up the message at which it is
 * stuck. The leader does not remember the request: the operator's client repeats it until the owner has committed
 * (src/client/admin/skip-message.ts has the overview).
 */
export function askOwnerToSkip(
  context: BrokerContext,
  request: RequestBody<'groupSkip'>,
  asking: Asking,
  connectionOf: (member: string) => { readonly session: Session | null; readonly canSkip: boolean } | undefined,
): Answer<'groupSkip'> {
  const { state } = context;
  const { group: name, queueId, offset, isTrial } = request;
  const group = state.groups.named(name);
  const topic = state.topics.named(request.topic);
  if (group === undefined) throw refusalError(context, 'GROUP_NOT_FOUND', request);
  if (topic === undefined) throw refusalError(context, 'TOPIC_NOT_FOUND', request);

  const key = queueKey(topic.id, queueId);
  if (state.pop.queuesOf(name)?.get(key)?.isPopping() === true) {
    const remove = `ledgermq message remove ID --topic ${topic.name} --group ${name}`;
    throw new LedgerError('BAD_REQUEST', `${name} has workers, so remove the job instead: \`${remove}\``);
  }

  if (isBroadcasting(group))
    throw new LedgerError(
      'BAD_REQUEST',
      `${name} broadcasts: each member keeps its own offsets, so none can be skipped`,
    );

  const committed = group.offsets.get(key) ?? 0;
  if (committed > offset) return { state: 'passed' };

  // A reset may have moved the group back since the last request. An idle owner would then skip all messages between.
  const queue = topic.queues[queueId];
  const isNext = queue !== undefined && offset === Math.max(committed, queue.minOffset) && offset < queue.nextOffset;
  if (!isNext) return { state: 'notNext' };

  const owned = group.owned.get(key);
  if (isSelfAssigned(group)) return { state: 'ownerUnable' };
  if (owned === undefined || owned.owner === '') return { state: 'noOwner' };

  const { owner, ownerEpoch: epoch } = owned;
  const { session = null, canSkip = false } = connectionOf(owner) ?? {};
  // The client tries again, until the owner has found this leader or its session has expired.
  if (session === null) throw new LedgerError('NOT_READY', `${owner} owns the queue, but is not connected`);
  if (!canSkip) return { state: 'ownerUnable' };

  if (isTrial !== true) {
    const place = { group: name, topic: topic.name, queueId };
    session.push(PushKind.skipWanted, { ...place, member: owner, epoch, offset });
    reportChange(context, asking, 'message skip', { ...place, offset: state.shift.shifted(offset) });
  }
  return { state: 'ownerAble' };
}
