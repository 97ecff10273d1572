import { messageOffset } from '../offset-fields.ts';
import { bool, list, map, optional, text, u16, u53, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

/** A number for each queue of the topic. Only the broker group that made the list knows what the numbers mean. */
const queuePlaces = list(u53);

/**
 * One step of a walk that removes the matching jobs in the queues of a topic, even if they run
 * (src/broker/jobs/removal/forced-removal.ts). Safe to repeat. A filter also needs Sub on the topic. The last step
 * waits for the workers' jobsStopped, and fails with JOB_RUNNING after 8 s. The client then removes the delayed jobs
 * and walks again, until a further walk matches nothing. Then it removes the dead letters.
 */
export const jobRevokeAll = operation(229, {
  needs: { topic: 'Pub', group: 'Sub' },
  answeredBy: 'currentLeader',
  isCreation: true,
  request: map({
    topic: name,
    group: name,
    tag: optional(text),
    key: optional(text),
    orderingKey: optional(text),
    /** From the last answer, also from that of the previous walk. Missing: the removal begins. */
    from: optional(queuePlaces),
    /** From the last answer. Missing: a walk begins. */
    to: optional(queuePlaces),
    /** An earlier walk has ended, so jobs that have ended since count in `matched`, too. */
    isFurtherWalk: bool,
  }),
  response: map({
    removed: u53,
    matched: u53,
    from: queuePlaces,
    to: optional(queuePlaces),
    /** The walk has ended. */
    isDone: bool,
  }),
});

/**
 * Pushed to a worker that may have jobs which were removed by force. It renews its jobs at once, and aborts those that
 * it has lost. Only the agent `ledgermq-node` from 0.9.0 on gets this push.
 */
export const jobsRevoked = map({
  group: name,
  topic: name,
  /**
   * The jobs were selected by this key. The worker refuses their handlers' sends with it, and waits for those under
   * way.
   */
  key: optional(text),
  /** With `key`: the removal of these jobs is proposed, and the key applies to them without a renewal. */
  proposed: optional(list(map({ queueId: u16, offset: messageOffset }))),
  /** Only this job was removed. In upper case. */
  id: optional(name),
  /** The worker answers with jobsStopped. */
  notice: optional(name),
});
export type JobsRevoked = Value<typeof jobsRevoked>;

/** The worker has aborted the handlers of the jobs in a push jobsRevoked, and none of their sends is under way. */
export const jobsStopped = operation(230, {
  needs: { topic: 'Sub', group: 'Sub' },
  answeredBy: 'leader',
  request: map({ topic: name, group: name, notice: name }),
  response: empty,
});
