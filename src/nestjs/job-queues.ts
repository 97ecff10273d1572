import { Inject, type Provider } from '@nestjs/common';
import { JOB_QUEUE_OPTIONS, type JobQueueOptions } from '../client/jobs/job-options.ts';
import { LedgerClient } from '../client/ledger-client.ts';
import type { KeepResult } from '../client/results/result-options.ts';
import { isTaggedJobs, type TaggedJobs } from '../client/typed/tagged-jobs.ts';
import { TOPIC_NAME, type TypedTopic } from '../client/typed/typed-topic.ts';

/** A name, or a result of defineTopic() or defineJobs(). */
export type QueueName = string | TypedTopic | TaggedJobs;

const topicOf = (name: QueueName): string | TypedTopic => (isTaggedJobs(name) ? name.queue : name);

/** The token of a queue from LedgerModule.forJobs(), for `inject` and for overriding it in tests. */
export function jobsToken(topic: QueueName): string {
  return `JobQueue ${TOPIC_NAME.read(topicOf(topic), 'topic')}`;
}

/**
 * Injects a queue that the module has imported with LedgerModule.forJobs().
 *
 *     constructor(@InjectJobs('mails') private readonly mails: JobQueue<Mail>) {}
 */
export function InjectJobs(topic: QueueName): PropertyDecorator & ParameterDecorator {
  return Inject(jobsToken(topic));
}

/** @throws LedgerError BAD_REQUEST */
export function jobsProvider(topic: QueueName, options: JobQueueOptions<KeepResult>): Provider {
  JOB_QUEUE_OPTIONS.read(options);
  return {
    provide: jobsToken(topic),
    useFactory: (client: LedgerClient) => client.jobs(topicOf(topic), options),
    inject: [LedgerClient],
  };
}
