import { JobListService } from '../../../src/broker/jobs/lists/service.ts';
import type { Session } from '../../../src/broker/requests/session.ts';
import { Cancellations } from '../../../src/broker/sending/delay/state/cancellations.ts';
import type { RequestBody } from '../../../src/protocol/operations.ts';
import { type Canary, patch } from './canary.ts';

export const JOB_LIST_CANARIES: readonly Canary[] = [
  {
    name: 'a job that was run early also comes at its time',
    breaks: 'a delayed job enters its queue once',
    caughtBy: ['delivered twice'],
    workloads: ['delay'],
    groupSizes: [1],
    plant: () =>
      patch(
        Cancellations.prototype,
        'add',
        (original) =>
          function (this: Cancellations, position: number, messageIndex: number, topicId: number, isEarly: boolean) {
            if (!isEarly) original.call(this, position, messageIndex, topicId);
          },
      ),
  },
  {
    name: 'the cursor of a list skips equal due times',
    breaks: 'a job that stays in its state is listed exactly once',
    caughtBy: ['job lists'],
    workloads: ['joblists'],
    groupSizes: [1],
    plant: () =>
      patch(
        JobListService.prototype,
        'list',
        (original) =>
          function (this: JobListService, session: Session, request: RequestBody<'jobList'>) {
            const [dueMs] = request.after;
            return original.call(
              this,
              session,
              request.state === 'delayed' && dueMs !== undefined ? { ...request, after: [dueMs + 1] } : request,
            );
          },
      ),
  },
];
