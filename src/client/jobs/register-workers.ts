import type { QueueBegin } from '../../protocol/operations/jobs.ts';
import { Op, type ResponseBody } from '../../protocol/operations.ts';
import { askAll, type FailedGroup, type GroupOutcome, type GroupPort } from '../admin/every-group.ts';
import { ifTooOldTo } from '../older-brokers.ts';

/** A topic and the group of its workers. */
export interface QueueNames {
  readonly topic: string;
  readonly group: string;
  /** Where a new group begins. Without it, the group must be the topic's only group of workers. */
  readonly consumeFromWhere?: 'first' | 'last' | undefined;
}

/**
 * Registers a group of workers at broker groups. Safe to repeat.
 * @throws LedgerError SECOND_GROUP, unless the group already reads the topic at one of them
 */
export async function registerWorkers(
  port: Pick<GroupPort, 'askLeader'>,
  brokerNames: readonly string[],
  { topic, group, consumeFromWhere }: QueueNames,
  timeoutMs: number,
): Promise<GroupOutcome> {
  const ask = (names: readonly string[], begin: QueueBegin, isTrial: boolean) =>
    askAll<ResponseBody<'jobQueueRegister'>>(
      names,
      async (brokerName) =>
        (await port.askLeader(brokerName, Op.jobQueueRegister, { topic, group, begin, isTrial }, timeoutMs)).body,
    );
  let begin: QueueBegin = consumeFromWhere ?? 'alone';
  let open = brokerNames;
  let failed: readonly FailedGroup[] = [];
  // The broker groups must decide alike. A mistyped group that one of them accepted would keep a backlog there for
  // ever.
  if (begin === 'alone' && brokerNames.length > 1) {
    const trial = await ask(brokerNames, begin, true);
    if (trial.answers.some(({ body }) => body.isKnown)) begin = 'first';
    else refuseSecondGroup(trial.failed);
    failed = trial.failed.filter((each) => !isSecondGroup(each));
    open = [...trial.answers.filter(({ body }) => !body.isRegistered), ...trial.failed.filter(isSecondGroup)].map(
      ({ brokerName }) => brokerName,
    );
  }
  failed = [...failed, ...(await ask(open, begin, false)).failed].map(explained);
  refuseSecondGroup(failed);
  return { done: brokerNames.filter((name) => !failed.some(({ brokerName }) => brokerName === name)), failed };
}

const isSecondGroup = ({ error }: FailedGroup): boolean => error.code === 'SECOND_GROUP';

function refuseSecondGroup(failed: readonly FailedGroup[]): void {
  const refusal = failed.find(isSecondGroup);
  if (refusal !== undefined) throw refusal.error;
}

const explained = ({ brokerName, error }: FailedGroup): FailedGroup => ({
  brokerName,
  error: ifTooOldTo('register job queues', brokerName, error),
});
