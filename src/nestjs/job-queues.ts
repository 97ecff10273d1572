import { Inject, type Provider } from '@nestjs/common';
import { JOB_QUEUE_OPTIONS, type JobQueueOptions } from '../client/jobs/job-options.ts';
import { LedgerClient } from '../client/ledger-client.ts';
import { TOPIC_NAME, type TypedTopic } from '../client/typed/typed-topic.ts';

/** The token of a queue from LedgerModule.forJobs(), for `inject` and for overriding it in tests. */
export function jobsToken(topic: string | TypedTopic): string {
  return `JobQueue ${TOPIC_NAME.read(topic, 'topic')}`;
}

/**
 * Injects a queue that the module has imported with LedgerModule.forJobs().
 *
 *     constructor(@InjectJobs('mails') private readonly mails: JobQueue<Mail>) {}
 */
export function InjectJobs(topic: string | TypedTopic): PropertyDecorator & ParameterDecorator {
  return Inject(jobsToken(topic));
}

/** @throws LedgerError BAD_REQUEST */
export function jobsProvider(topic: string | TypedTopic, options: JobQueueOptions): Provider {
  JOB_QUEUE_OPTIONS.read(options);
  return { provide: jobsToken(topic), useFactory: (client: LedgerClient) => client.jobs(topic, options), inject: [LedgerClient] };
}
