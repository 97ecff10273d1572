/** Finds the pause that keeps one job from starting, for the command line and the page. */
import { GroupControlAdmin } from '../../client/admin/group-controls.ts';
import type { GroupPort } from '../../client/admin/group-port.ts';
import { findByAnyId } from '../../client/admin/message-search.ts';
import { LedgerError } from '../../protocol/errors.ts';

/** The answer only adds a remark, so a broker group that is down must not delay the caller for long. */
const ANSWER_MS = 2_000;

/** `unknown`: a broker group did not answer, or the user may not see the controls or the job. */
type JobPause = 'queue' | 'key' | 'none' | 'unknown';

const RUN_TEXTS: Readonly<Record<JobPause, string | null>> = {
  queue: 'it waits until the pause of its queue ends',
  key: 'it waits until its paused ordering key is resumed',
  none: null,
  unknown: 'a pause of its queue or its key would still hold it back',
};

/** @param keyOf is called only if the queue has paused keys */
export async function pauseOfJob(
  port: GroupPort,
  group: string,
  topic: string,
  keyOf: () => Promise<string | null>,
): Promise<JobPause> {
  try {
    const places = (await port.brokerNames(topic)).filter((name) => !port.isFormerAndAway(topic, name));
    const { groups, failed } = await new GroupControlAdmin(port.only(places).within(ANSWER_MS)).list(group);
    const [controls] = groups;
    if (controls === undefined) return failed.length > 0 ? 'unknown' : 'none';

    const keys = controls.limits.find((limit) => limit.topic === topic)?.keys ?? [];
    const paused = keys.filter(({ isPaused }) => isPaused);
    const key = paused.length > 0 ? await keyOf() : null;
    // The pause of a key comes first, because it outlasts a resume of the queue.
    if (paused.some(({ orderingKey }) => orderingKey === key)) return 'key';
    return controls.pause === null ? 'none' : 'queue';
  } catch (error) {
    if (error instanceof LedgerError) return 'unknown';
    throw error;
  }
}

/** Why a job that was made due does not start, as a clause. @returns null if no pause holds it back */
export async function pauseAfterRun(
  port: GroupPort,
  group: string,
  topic: string,
  idOf: () => Promise<string>,
): Promise<string | null> {
  const keyOf = async (): Promise<string | null> => {
    const { message } = await findByAnyId(port.within(ANSWER_MS), topic, await idOf());
    return message.hasSoundProperties ? (message.orderingKey ?? null) : null;
  };
  return RUN_TEXTS[await pauseOfJob(port, group, topic, keyOf)];
}
