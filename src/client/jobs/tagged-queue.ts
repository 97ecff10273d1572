/** The types of a job queue from defineJobs(). At run time it is an ordinary JobQueue. */

import type { Schedule } from '../admin/schedule-types.ts';
import type { PopConsumer } from '../pop/pop-consumer.ts';
import type { PoppedMessage } from '../pop/popped-message.ts';
import type { TagOptions } from '../pop/tag-options.ts';
import type { KeepResult } from '../results/result-options.ts';
import type { AddedJob, JobOutcome, WaitOptions } from '../results/types.ts';
import type { HandlerResult, JobContext } from '../types.ts';
import type { FoundJob } from './found-job.ts';
import type { AddOptions, JobTimes, ScheduledJob, WorkOptions } from './job-options.ts';
import type { JobQueue } from './job-queue.ts';
import type { JobRef } from './job-ref.ts';

declare const RESULT: unique symbol;

type TagOf<Kinds> = keyof Kinds & string;
type DataIn<Kind> = Kind extends { readonly data: infer Data } ? Data : object;
type ResultIn<Kind> = Kind extends { readonly result: infer Result } ? Result : unknown;
type AnyData<Kinds> = DataIn<Kinds[keyof Kinds]>;

/** The result of add(), which tells result() and outcome() the type of the job's result. */
export interface TaggedJob<Result> extends AddedJob {
  /** Only for the compiler. */
  readonly [RESULT]?: Result;
}

/** A job for addMany(). `Options` are its fields besides tag and body. */
export type NewTaggedJob<Kinds, Options = AddOptions> = {
  [Tag in TagOf<Kinds>]: Options & { readonly tag: Tag; readonly body: DataIn<Kinds[Tag]> };
}[TagOf<Kinds>];

/** The handler of one tag. */
export type KindHandler<Kind> = (
  job: PoppedMessage<DataIn<Kind>>,
  context: JobContext,
) => Kind extends { readonly result: infer Result } ? Result | Promise<Result> : HandlerResult;

/** A handler for each tag, alone or with its options. */
export type KindHandlers<Kinds> = {
  readonly [Tag in keyof Kinds]: KindHandler<Kinds[Tag]> | (TagOptions & { readonly handler: KindHandler<Kinds[Tag]> });
};

/** A job may lack its body only if its data may be empty. */
type MayBeEmpty<Kind> = Record<never, never> extends DataIn<Kind> ? true : false;
type JobOfKind<Kind> =
  MayBeEmpty<Kind> extends true
    ? Partial<ScheduledJob<DataIn<Kind>, KeepResult>>
    : ScheduledJob<DataIn<Kind>, KeepResult>;
type WithTag<Kinds> = { [Tag in TagOf<Kinds>]: JobOfKind<Kinds[Tag]> & { readonly tag: Tag } }[TagOf<Kinds>];
/** Without a tag, the job goes to the handler with the schedule's name. */
type OfName<Kinds, Kind> = { readonly job: WithTag<Kinds> | (JobOfKind<Kind> & { readonly tag?: never }) };
type JobOfSchedule<Kinds, Name> = Name extends keyof Kinds
  ? MayBeEmpty<Kinds[Name]> extends true
    ? Partial<OfName<Kinds, Kinds[Name]>>
    : OfName<Kinds, Kinds[Name]>
  : { readonly job: WithTag<Kinds> };

/** A job queue whose tags have types. JobQueue describes the methods. */
export interface TaggedJobQueue<Kinds>
  extends Omit<JobQueue, 'create' | 'add' | 'addMany' | 'work' | 'result' | 'outcome' | 'get' | 'setSchedule'> {
  /** Every queue of a client has it. It is optional only for users' own implementations of this interface. */
  create?: JobQueue['create'];
  add<Tag extends TagOf<Kinds>>(
    body: NoInfer<DataIn<Kinds[Tag]>>,
    options: AddOptions<KeepResult> & { readonly tag: Tag },
  ): Promise<TaggedJob<ResultIn<Kinds[Tag]>>>;
  addMany<Job extends NewTaggedJob<Kinds, AddOptions<KeepResult>>>(
    jobs: Iterable<Job>,
  ): Promise<TaggedJob<ResultIn<Kinds[Job['tag']]>>[]>;
  work(handlers: KindHandlers<Kinds>, options?: WorkOptions<AnyData<Kinds>>): Promise<PopConsumer<AnyData<Kinds>>>;
  result<Result = ResultIn<Kinds[keyof Kinds]>>(
    job: TaggedJob<Result> | JobRef,
    options?: WaitOptions,
  ): Promise<NoInfer<Result>>;
  outcome<Result = ResultIn<Kinds[keyof Kinds]>>(
    job: TaggedJob<Result> | JobRef,
    options?: WaitOptions,
  ): Promise<JobOutcome<Result>>;
  get(job: JobRef): Promise<FoundJob<AnyData<Kinds>> | null>;
  setSchedule<Name extends string>(
    name: Name,
    schedule: JobTimes & NoInfer<JobOfSchedule<Kinds, Name>>,
  ): Promise<Schedule>;
}
