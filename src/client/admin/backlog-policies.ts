import { LedgerError } from '../../protocol/errors.ts';
import { checkGroupName, checkNewTopicName, checkTopicName } from '../../protocol/names.ts';
import { ALL_TOPICS, type BacklogPolicy, type DroppedMessages } from '../../protocol/operations/backlogs.ts';
import { Op, type ResponseBody } from '../../protocol/operations.ts';
import { ADMIN_TIMEOUT_MS, askEveryGroup, everywhere, type GroupOutcome, type GroupPort } from './every-group.ts';

/** The backlog policies of one broker group. */
export interface GroupBacklogPolicies extends ResponseBody<'backlogPolicyList'> {
  readonly brokerName: string;
}

/** Messages that retention deleted at one broker group before a consumer group had finished them. */
export interface GroupDrops extends DroppedMessages {
  readonly brokerName: string;
}

/** @param topic ALL_TOPICS: those without a policy of their own @throws LedgerError BAD_NAME */
export async function setBacklogPolicy(
  port: GroupPort,
  topic: string,
  policy: BacklogPolicy | 'default',
): Promise<GroupOutcome> {
  if (topic !== ALL_TOPICS) checkNewTopicName(topic);
  return everywhere(
    port,
    async (brokerName) =>
      void (await port.askLeader(brokerName, Op.backlogPolicySet, { topic, policy }, ADMIN_TIMEOUT_MS)),
  );
}

export async function backlogPolicies(
  port: GroupPort,
): Promise<{ readonly brokerGroups: readonly GroupBacklogPolicies[] } & GroupOutcome> {
  const found: GroupBacklogPolicies[] = [];
  const outcome = await everywhere(port, async (brokerName) => {
    found.push({ brokerName, ...(await port.askLeader(brokerName, Op.backlogPolicyList, {}, ADMIN_TIMEOUT_MS)).body });
  });
  return { brokerGroups: found.sort((a, b) => (a.brokerName < b.brokerName ? -1 : 1)), ...outcome };
}

/** Newest first. */
export async function drops(port: GroupPort): Promise<{ readonly drops: readonly GroupDrops[] } & GroupOutcome> {
  const found: GroupDrops[] = [];
  const outcome = await everywhere(port, async (brokerName) => {
    const { body } = await port.askLeader(brokerName, Op.dropList, {}, ADMIN_TIMEOUT_MS);
    for (const drop of body.drops) found.push({ ...drop, brokerName });
  });
  return { drops: found.sort((a, b) => b.logTimeMs - a.logTimeMs), ...outcome };
}

export async function clearDrops(port: GroupPort, group: string): Promise<GroupOutcome> {
  checkGroupName(group);
  return everywhere(
    port,
    async (brokerName) => void (await port.askLeader(brokerName, Op.dropsClear, { group }, ADMIN_TIMEOUT_MS)),
  );
}

/**
 * @returns the number of unfinished messages that the group gives up
 * @throws LedgerError GROUP_IN_USE, GROUP_NOT_FOUND
 */
export async function forgetTopic(port: GroupPort, group: string, topic: string): Promise<number> {
  checkGroupName(group);
  checkTopicName(topic);
  const answers = await askEveryGroup(
    await port.brokerNames(),
    async (brokerName) => (await port.askLeader(brokerName, Op.groupForget, { group, topic }, ADMIN_TIMEOUT_MS)).body,
  );
  if (answers.every(({ body }) => body.offsets === 0))
    throw new LedgerError(
      'GROUP_NOT_FOUND',
      `consumer group ${group} has no offsets in ${topic}; \`ledgermq group lag ${group}\` lists its topics`,
    );
  return answers.reduce((sum, { body }) => sum + body.messages, 0);
}

/** @returns the number of deleted dead letters */
export async function purgeDeadLetters(port: GroupPort, group: string): Promise<number> {
  checkGroupName(group);
  const answers = await askEveryGroup(
    await port.brokerNames(),
    async (brokerName) => (await port.askLeader(brokerName, Op.deadLettersPurge, { group }, ADMIN_TIMEOUT_MS)).body,
  );
  return answers.reduce((sum, { body }) => sum + body.messages, 0);
}
