/** Checks of what a definition needs beside itself. */

import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { invalid, type Target } from './kind.ts';
import type { TopicOutline } from './outlook.ts';

/** @returns the topic as it will be; undefined if its own definition is refused, which is reported there */
export async function needTopic(topic: string, { outlook, defines }: Target): Promise<TopicOutline | undefined> {
  const outline = await outlook.topic(topic);
  if (outline === undefined && !defines(`topic ${topic}`))
    throw invalid(`neither the file nor the cluster has the topic ${topic}`);
  return outline;
}

/** Brokers neither limit nor register a group while stream consumers are its members. */
export async function needNoMembers(group: string, brokerNames: readonly string[], { session }: Target): Promise<void> {
  for (const brokerName of brokerNames) {
    const answer = await session.leader(Op.groupDescribe, { group }, brokerName).catch((error: unknown) => {
      // A user may be allowed to change a group that it may not look at.
      if (!(error instanceof LedgerError) || !['GROUP_NOT_FOUND', 'NO_PERMISSION'].includes(error.code)) throw error;
    });
    if (answer !== undefined && answer.body.members.length > 0)
      throw invalid(
        `group ${group} has stream consumers, and this applies only to workers; stop them, or choose another group`,
      );
  }
}
