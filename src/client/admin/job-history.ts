import type { EventRow } from '../../protocol/operations/job-events.ts';
import { Op } from '../../protocol/operations.ts';
import type { GroupPort } from './group-port.ts';
import { findInGroups } from './lookups.ts';

/** Something that has happened to a job. */
export interface JobEvent extends Omit<EventRow, 'json'> {
  /** `finished`, with `keepResult`. */
  readonly result?: unknown;
  /** `progress`. */
  readonly progress?: unknown;
}

/** The events of one job, oldest first. */
export interface JobHistory {
  readonly events: readonly JobEvent[];
  /** false: older events are deleted, or left out. */
  readonly isComplete: boolean;
}

export function eventOf({ json, ...event }: EventRow): JobEvent {
  return json === undefined
    ? event
    : { ...event, [event.type === 'progress' ? 'progress' : 'result']: JSON.parse(json) };
}

/** @returns null if no broker group has the job */
export async function historyOf(port: GroupPort, group: string, topic: string, id: string): Promise<JobHistory | null> {
  const parts = await findInGroups(port, Op.jobHistory, { id, topic, group }, ({ events }) => events.length > 0);
  if (parts.length === 0) return null;

  parts.sort((a, b) => (a.events[0] as EventRow).timeMs - (b.events[0] as EventRow).timeMs);
  return { events: parts.flatMap(({ events }) => events.map(eventOf)), isComplete: parts.every((p) => p.isComplete) };
}
