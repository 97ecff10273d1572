/** How each answer that comes in pages leads to the request for the next one. */
import { Op, type Requests, type Responses } from '../../protocol/operations.ts';

export type PagedOp = (typeof Op)[
  | 'topicList'
  | 'groupList'
  | 'jobQueueList'
  | 'jobQueueHealth'
  | 'keyTopics'
  | 'jobList'
  | 'jobRemoveListed'
  | 'jobRetriesRun'
  | 'groupControls'
  | 'scheduleList'
  | 'userList'
  | 'transactionList'];

/** @returns the fields that change in the next request; null after the last page */
type Continuation<O extends PagedOp> = (page: Responses[O], request: Requests[O]) => Partial<Requests[O]> | null;

const fromNext = <T>({ next }: { readonly next?: T | undefined }) => (next === undefined ? null : { from: next });
const afterNext = <T>({ next }: { readonly next?: T | undefined }) => (next === undefined ? null : { after: next });

function afterLast<R, T>(hasMore: boolean, rows: readonly R[], keyOf: (row: R) => T): { after: T } | null {
  const last = rows.at(-1);
  return hasMore && last !== undefined ? { after: keyOf(last) } : null;
}

const CONTINUATIONS: { readonly [O in PagedOp]: Continuation<O> } = {
  [Op.topicList]: fromNext,
  [Op.groupList]: fromNext,
  [Op.jobQueueList]: fromNext,
  [Op.jobQueueHealth]: fromNext,
  [Op.keyTopics]: fromNext,
  [Op.jobList]: afterNext,
  [Op.jobRemoveListed]: afterNext,
  [Op.jobRetriesRun]: ({ hasMore, upTo }) => (hasMore ? { upTo } : null),
  [Op.groupControls]: ({ hasMore, groups }) => afterLast(hasMore, groups, ({ group }) => group),
  [Op.scheduleList]: ({ hasMore, schedules }) => afterLast(hasMore, schedules, ({ topic, name }) => `${topic} ${name}`),
  [Op.userList]: ({ more, users }) => afterLast(more, users, ({ user }) => user.name),
  [Op.transactionList]: ({ halves }, { limit }) =>
    afterLast(halves.length === limit, halves, ({ transaction }) => transaction),
};

/** @returns null after the last page */
export function nextRequest<O extends PagedOp>(op: O, request: Requests[O], page: Responses[O]): Requests[O] | null {
  const change = CONTINUATIONS[op](page, request);
  return change === null ? null : { ...request, ...change };
}
