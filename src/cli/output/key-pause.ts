/** Says what a pause or a resume has done to one key. Keys are exact, so a mistyped key is another key. */
import { counted } from '../../base/counted.ts';
import { busiestKeys } from '../../client/admin/busiest-keys.ts';
import { GroupControlAdmin } from '../../client/admin/group-controls.ts';
import type { GroupPort } from '../../client/admin/group-port.ts';
import { LedgerError } from '../../protocol/errors.ts';

const MAX_NAMED_KEYS = 10;
/** A broker group that is down must not delay the resume in the others for long. */
const ANSWER_MS = 2_000;

interface KeyOfQueue {
  readonly group: string;
  readonly topic: string;
  readonly orderingKey: string;
}

const quoted = (key: string): string => JSON.stringify(key);

/** Call it after the pause. */
export async function pauseNote(port: GroupPort, { group, topic, orderingKey }: KeyOfQueue): Promise<string> {
  const done = `the key ${quoted(orderingKey)} is paused`;
  // A user may be allowed to pause a key, but not to read the topic.
  const found = await busiestKeys(port, group, topic).catch((error: unknown) =>
    error instanceof LedgerError ? null : Promise.reject(error),
  );
  if (found === null) return done;

  const { keys, keyCount, unread, failed } = found;
  const own = keys.find(({ key }) => key === orderingKey);
  if (own !== undefined) return `${done}, with ${counted(own.unfinished, 'unfinished job')}`;

  const isComplete = keys.length === keyCount && unread === 0 && failed.length === 0;
  const state = isComplete ? `${done}, and has no unfinished jobs` : done;
  const loosely = (key: string): string => key.trim().toLowerCase();
  const similar = keys.find(({ key }) => key !== null && loosely(key) === loosely(orderingKey))?.key;
  return similar == null ? state : `${state}; keys are exact, so this does not concern the key ${quoted(similar)}`;
}

/** Call it before the resume, which removes the pause that it looks for. */
export async function resumeNote(port: GroupPort, { group, topic, orderingKey }: KeyOfQueue): Promise<string> {
  const places = port.only(await port.brokerNames(topic)).within(ANSWER_MS);
  const { groups, failed } = await new GroupControlAdmin(places).list(group);
  const keys = groups[0]?.limits.find((limit) => limit.topic === topic)?.keys ?? [];
  const paused = keys.filter(({ isPaused }) => isPaused).map((key) => key.orderingKey);

  const subject = `the key ${quoted(orderingKey)}`;
  if (paused.includes(orderingKey)) return `${subject} is resumed`;
  if (failed.length > 0) return `${subject} is not paused now`;
  if (paused.length === 0) return `${subject} was not paused, and no other key is`;

  const named = paused.slice(0, MAX_NAMED_KEYS).map(quoted).join(', ');
  const more = paused.length > MAX_NAMED_KEYS ? ` and ${paused.length - MAX_NAMED_KEYS} more` : '';
  return `${subject} was not paused; keys are exact, and the paused ones are ${named}${more}`;
}
