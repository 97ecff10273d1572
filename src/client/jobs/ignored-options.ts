/**
 * The queue and the arguments decide a job's topic and body. Options with these names are only warned of, since
 * released clients accept them.
 */
import type { Warnings } from '../warnings.ts';

interface Ignored {
  readonly body?: unknown;
  readonly topic?: unknown;
}

const BODY_FIRST =
  "The first argument of add() is the body: for BullMQ's add(name, data), write add(data, { tag: name })";

/** @param options of add() */
export function warnOfIgnored(warnings: Warnings, queue: string, options: object | null): void {
  if ((options as Ignored | null)?.body !== undefined) warn(warnings, queue, 'body', BODY_FIRST);
  warnOfTopic(warnings, queue, options);
}

export function warnOfThirdArgument(warnings: Warnings, queue: string, given: unknown): void {
  if (given === undefined) return;
  const remedy = `${BODY_FIRST}, and put the options beside the tag`;
  warnings.warn(`third argument of ${queue}`, () => `job queue ${queue}: add() ignores its third argument. ${remedy}`);
}

export function warnOfTopic(warnings: Warnings, queue: string, options: object | null): void {
  const topic = (options as Ignored | null)?.topic ?? queue;
  // A typed topic has a name.
  if (topic !== queue && (topic as { readonly name?: unknown }).name !== queue)
    warn(warnings, queue, 'topic', 'The job goes to this queue, and its data belongs in its body');
}

function warn(warnings: Warnings, queue: string, field: string, remedy: string): void {
  warnings.warn(
    `${field} of ${queue}`,
    () => `job queue ${queue}: \`${field}\` among the options of a job is ignored. ${remedy}`,
  );
}
