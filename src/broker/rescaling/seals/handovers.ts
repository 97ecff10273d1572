import type { HandoverWait } from '../../../protocol/operations/seals.ts';
import type { BrokerContext } from '../../context.ts';
import type { PopService } from '../../jobs/pop/service.ts';
import { lenderOf } from '../loans/state.ts';
import type { SealWaits } from './waits.ts';

/**
 * For the description of a consumer group: the seals, and the loans of its limits (`../loans/state.ts`), for which it
 * waits in this broker group because its topics have changed.
 */
export function handoverWaits(
  { state }: BrokerContext,
  waits: SealWaits,
  { gate }: PopService,
  group: string,
): HandoverWait[] {
  const hasMembers = (state.groups.named(group)?.members.size ?? 0) > 0;
  const ofSeals = waits.describe(group, (seal) =>
    hasMembers ? state.seals.before(group, seal.topicId) === seal : gate.stopsAt(seal, group),
  );
  const ofLoan = (topic = '', peer = ''): HandoverWait => ({ topic, kind: 'loan', brokerNames: [peer] });
  const lent = state.loans.all().filter((loan) => loan.group === group);
  return [
    ...ofSeals,
    ...lent.map(({ topicId, borrower }) => {
      const wait = ofLoan(state.topics.withId(topicId)?.name, borrower);
      return gate.lender.waitsInOrder(wait.topic, group) ? { ...wait, isInOrder: true } : wait;
    }),
    ...gate.borrower.waitingIn(group).map((topic) => ofLoan(topic.name, lenderOf(topic))),
  ];
}
