/**
 * A replaced job gets no further attempt. But a handler that adds its successor under its own key and then fails must be
 * retried, or its work would be lost silently. Brokers cannot tell these cases apart, so the client does.
 */
import { subjectsOfCallbacks } from '../callbacks/callbacks.ts';
import type { ClientCore } from '../client-core.ts';
import { PoppedMessage } from '../pop/popped-message.ts';
import type { AddOptions } from './job-options.ts';

/** Marks a replacing job that may come from the handler of the job that it replaces. */
export const MAY_BE_SUCCESSOR: unique symbol = Symbol('mayBeSuccessor');

/** By client: the topics for which it has called pop(). */
const POPPED_TOPICS = new WeakMap<ClientCore, Set<string>>();

/** The jobs of pop() run in no handler, so any job that this client adds to their topics may be a successor. */
export function notePop(core: ClientCore, topics: Iterable<string>): void {
  const popped = POPPED_TOPICS.getOrInsertComputed(core, () => new Set());
  for (const topic of topics) popped.add(topic);
}

/** Call it in the turn of add() or addMany(), because the handler may have ended when the job is sent. */
export function sparingOwnJob<Job extends Pick<AddOptions, 'dedupKey' | 'replace'>>(
  core: ClientCore,
  topic: string,
  job: Job,
): Job {
  if (!job.replace) return job;

  const hasKey = (running: unknown): boolean =>
    running instanceof PoppedMessage &&
    running.topic === topic &&
    running.hasSoundProperties &&
    running.dedupKey === job.dedupKey;
  const mayBeSuccessor = POPPED_TOPICS.get(core)?.has(topic) === true || subjectsOfCallbacks().flat().some(hasKey);
  return mayBeSuccessor ? { ...job, [MAY_BE_SUCCESSOR]: true } : job;
}
