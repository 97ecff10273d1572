import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, number } from '../../../state/command.ts';

export const READER_COMMANDS = {
  /** A consumer without a backlog has pulled from an unread topic, or its time to catch up is over. Safe to repeat. */
  topicPulled: command(138, LevelOf.unreadTopics, { topicId: number }),
};
