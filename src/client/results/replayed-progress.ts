/**
 * The notes with a job's progress stay in their broker group. So a dead letter that is replayed to another one takes
 * its progress along in a property, which its worker there stores as a note.
 */
import { Op } from '../../protocol/operations.ts';
import { Property, type PropertyList } from '../../protocol/properties.ts';
import type { ClientCore } from '../client-core.ts';
import type { ReceivedMessage } from '../messages/message.ts';

/** @returns the JSON that the job has brought for this group */
export function broughtProgress(message: ReceivedMessage, group: string | undefined): string | undefined {
  const value = message.hasSoundProperties ? message.property(Property.progress) : undefined;
  return value?.startsWith(`${group} `) === true ? value.slice(value.indexOf(' ') + 1) : undefined;
}

/**
 * @param properties of the copy
 * @returns those with the progress that the job has in its old broker group
 * @throws LedgerError if that group does not answer
 */
export async function withProgressFrom(
  core: ClientCore,
  { brokerName, ...job }: { brokerName: string; topic: string; group: string; id: string },
  properties: PropertyList,
  timeoutMs: number,
): Promise<PropertyList> {
  const { json } = (await core.askLeader(brokerName, Op.jobNote, { ...job, kind: 'progress' }, timeoutMs)).body;
  // The new broker group may still have notes from an earlier stay of the job.
  const ending = [Property.endsProgress, job.group] as const;
  if (json === undefined) return [...properties, ending];

  const others = properties.filter(([name]) => name !== Property.progress);
  return json === '' ? [...others, ending] : [...others, ending, [Property.progress, `${job.group} ${json}`]];
}
