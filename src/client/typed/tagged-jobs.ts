import { checkTopicName } from '../../protocol/names.ts';
import { text } from '../options/field.ts';

declare const KINDS: unique symbol;

/** The jobs with one tag. */
export interface JobKind {
  /** What add() takes, and the handler gets as `job.data`. It travels as JSON. Default: any object. */
  readonly data?: object;
  /** What the handler must return, and outcome() gives. Default: any value. */
  readonly result?: unknown;
}

/** A JobKind for each tag. Unlike a Record, it also admits an interface. */
export type JobKinds<Kinds> = { readonly [Tag in keyof Kinds]: JobKind };

/** The name of a job queue, with the types of its tags. Made by defineJobs(). */
export interface TaggedJobs<Kinds = unknown> {
  readonly queue: string;
  /** Only for the compiler. */
  readonly [KINDS]?: Kinds;
}

/**
 * Gives each tag of a job queue the types of its data and its result. Pass the result to client.jobs(). Only the
 * compiler checks them.
 *
 *     const Mails = defineJobs<{
 *       welcome: { data: { to: string } };
 *       receipt: { data: Order; result: string };
 *     }>('mails');
 *
 * @throws LedgerError BAD_NAME
 */
export function defineJobs<Kinds extends JobKinds<Kinds>>(queue: string): TaggedJobs<Kinds> {
  checkTopicName(text.read(queue, 'queue'));
  return Object.freeze({ queue });
}

/** Goes by the field, because a package of shared definitions may have its own copy of this library. */
export const isTaggedJobs = (value: unknown): value is TaggedJobs =>
  typeof (value as Partial<TaggedJobs> | null | undefined)?.queue === 'string';
