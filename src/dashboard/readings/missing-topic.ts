import { Refusal } from '../refusal.ts';
import type { Viewer } from '../sources.ts';
import type { Topics } from './lists.ts';

/**
 * For a topic that is not in the list. The list lacks the topics of silent broker groups, and those that the user may
 * not see.
 */
export function missingTopic(topic: string, { topics, failed }: Topics, { user }: Viewer): Error {
  const denial = failed.find(({ error }) => error.code === 'AUTHENTICATION_FAILED');
  if (denial !== undefined && topics.size === 0) return denial.error;
  const name = JSON.stringify(topic);
  const found = failed.length > 0 ? `No broker group that answers has a topic ${name}` : `There is no topic ${name}`;
  return new Refusal(
    404,
    'TOPIC_NOT_FOUND',
    `${found}${user === null ? '' : `, or user ${JSON.stringify(user)} has no permission on it`}.`,
  );
}
