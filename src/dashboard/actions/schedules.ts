import { ScheduleAdmin } from '../../client/admin/schedules.ts';
import type { Actions, Done } from '../api/actions.ts';
import { ACTION_MS } from '../cluster.ts';
import type { Sources } from '../sources.ts';

const CHANGES = {
  pause: ['schedulePause', 'is paused'],
  resume: ['scheduleResume', 'continues with its next time'],
  run: ['scheduleRun', 'stores an extra message'],
} as const;

export async function changeSchedule(
  sources: Sources,
  { topic, name, change }: Actions['changeSchedule']['request'],
): Promise<Done> {
  const [operation, outcome] = CHANGES[change];
  await new ScheduleAdmin(sources.cluster, ACTION_MS).change(operation, topic, name);
  sources.lists.schedules.forget();
  return { message: `The schedule ${name} ${outcome}.` };
}
