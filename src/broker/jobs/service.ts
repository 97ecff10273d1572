import type { Task } from '../../base/task.ts';
import { type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import { parseMessageId } from '../../protocol/message-id.ts';
import { checkUserGroupName, topicNotFound } from '../../protocol/names.ts';
import { isUnfinished, type JobState, MAX_JOB_GROUPS } from '../../protocol/operations/jobs.ts';
import type { RequestBody, ResponseBody } from '../../protocol/operations.ts';
import type { Viewer } from '../access/access.ts';
import type { GroupState } from '../groups/state.ts';
import { StateLimits } from '../limits.ts';
import { placeOf } from '../pop/pop-queue.ts';
import type { PopService } from '../pop/service.ts';
import type { PendingCommands } from '../proposals/pending-commands.ts';
import { refusalError } from '../refusals/causes.ts';
import { BROADCAST_PREFIX } from '../retention/backlog/backlogs.ts';
import type { Session } from '../session.ts';
import { type QueueState, queueKey, type TopicState, topicIdOf } from '../topics/state.ts';
import { JobStates, sightingsFor } from './job-state.ts';
import { WorkerRegistration } from './registration.ts';
import { Tracer, type TracerParts } from './trace.ts';

/** Requests that read the log at a time. Clients repeat the others. */
const MAX_RUNNING = 256;

/** These are true also of a group that has not begun yet, or was deleted. */
const STATES_WITHOUT_READING: ReadonlySet<JobState['state']> = new Set(['delayed', 'removed', 'deadLetter']);

type Job = RequestBody<'jobState'>;

interface Parts extends TracerParts {
  readonly commands: PendingCommands;
  readonly pops: PopService;
}

/**
 * # One job, by its id
 *
 * A job is a message as one consumer group sees it. Nothing is stored for it: `trace.ts` finds the places of the message in the indexes,
 * and `job-state.ts` compares them with what the group has done. So only the jobs that are asked for cost anything.
 *
 * Such a state is outdated at once. The changes that follow from it are therefore checked again at apply: a removal (`popRemove`,
 * `removed-jobs.ts`), and the release of a deduplication key (`../dedup/unique-sends.ts`).
 */
export class JobService {
  readonly #parts: Parts;
  readonly #tracer: Tracer;
  readonly #states: JobStates;
  #running = 0;
  readonly registration: WorkerRegistration;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.registration = new WorkerRegistration(parts.context, parts.commands);
    this.#tracer = new Tracer(parts);
    this.#states = new JobStates(parts.context, parts.pops.registry);
  }

  /** @throws LedgerError TOPIC_NOT_FOUND, GROUP_NOT_FOUND, BAD_REQUEST, BAD_NAME, BUSY, and as Tracer.follow() */
  state(session: Session, { id, topic: name, group }: Job): Promise<ResponseBody<'jobState'>> {
    const { access, scheduler } = this.#parts.context;
    return this.#serve(name, async (topic) => {
      if (group !== '') checkUserGroupName(group);
      const groups = group === '' ? await scheduler.run(this.#readers(topic, access.pinned(session)), { priority: 'request' }) : [group];
      const listed = groups.slice(0, MAX_JOB_GROUPS);
      return this.#tracer.follow(topic, parseMessageId(id), listed, (trace) => {
        if (trace.sightings.length === 0 && trace.isComplete) return { hasMore: false };
        const states = listed.map((each) => this.#states.of(each, trace));
        if (group !== '' && !states.every(({ state }) => STATES_WITHOUT_READING.has(state))) this.#checkReads(group, topic);
        return { groups: states, hasMore: groups.length > MAX_JOB_GROUPS };
      });
    });
  }

  /** Whether the group will certainly not get the message again by itself. @throws as Tracer.follow() */
  hasEnded(topic: TopicState, id: string, group: string): Promise<boolean> {
    return this.#tracer.follow(topic, parseMessageId(id), [], (trace) => trace.isComplete && !isUnfinished(this.#states.of(group, trace)));
  }

  /** @returns false if the job has ended in another way, or is not here @throws LedgerError JOB_RUNNING, GROUP_MODE_CONFLICT, TOO_MANY */
  remove(job: Job): Promise<boolean> {
    return this.#serve(job.topic, (topic) =>
      this.#remove(topic, job).catch((error: unknown) => {
        // Its delay has ended since the search, so it is in its queue now.
        if (error instanceof LedgerError && error.code === 'ALREADY_DELIVERED') return this.#remove(topic, job);
        throw error;
      }),
    );
  }

  async #serve<T>(name: string, work: (topic: TopicState) => Promise<T>): Promise<T> {
    const topic = this.#parts.context.state.topics.named(name);
    if (topic === undefined) throw topicNotFound(name);
    if (this.#running >= MAX_RUNNING) throw new LedgerError('BUSY', `${MAX_RUNNING} jobs are being looked up, the maximum; try again`);
    this.#running++;
    return work(topic).finally(() => this.#running--);
  }

  async #remove(topic: TopicState, job: Job): Promise<boolean> {
    const { id, group } = job;
    checkUserGroupName(group);
    const places = await this.#tracer.follow(topic, parseMessageId(id), [], (trace) =>
      sightingsFor(group, trace).map((sighting) => ({ ...sighting, state: this.#states.at(group, sighting).state })),
    );
    if (places.some(({ state }) => state === 'inProgress')) throw this.#refusal('JOB_RUNNING', job);
    let isRemoved = places.some(({ state }) => state === 'removed');
    for (const { queue, offset } of places.filter(isUnfinished)) {
      if (queue.topic !== topic) throw this.#refusal('GROUP_MODE_CONFLICT', job);
      if (offset === null) await this.#parts.delays.cancel(job, null);
      if (offset === null || (await this.#removeAt(job, queue, offset))) isRemoved = true;
    }
    return isRemoved;
  }

  async #removeAt(job: Job, queue: QueueState, offset: number): Promise<boolean> {
    const { commands, context, pops } = this.#parts;
    const { group } = job;
    // Members would get the job nevertheless, and a group without any may just be restarting them.
    const isPopped = context.state.workerGroups.has(group) || pops.registry.of(group).length > 0;
    if (!isPopped && !context.state.controls.isLimited(group)) throw this.#refusal('GROUP_MODE_CONFLICT', job);
    const error = await new Promise<ErrorCode | null>((done) =>
      commands.propose({ type: 'popRemove', ...placeOf(group, queue), offset }, done),
    );
    if (error === 'MESSAGE_NOT_FOUND') return false;
    if (error !== null) throw this.#refusal(error, job);
    pops.receipts.removed(job.topic, group);
    return true;
  }

  #refusal(code: ErrorCode, { id, topic, group }: Job): LedgerError {
    const { context } = this.#parts;
    const { brokerName } = context.state;
    const causes: Partial<Record<ErrorCode, string>> = {
      GROUP_MODE_CONFLICT: `a job can be removed only for a group of workers, and consumer group ${group} is none at broker group ${brokerName}: check the name, or register it with \`ledgermq topic create ${topic} --workers ${group}\``,
      TOO_MANY: `broker group ${brokerName} keeps at most ${StateLimits.maxRemovedJobs} removed jobs that their groups have not passed, and ${topic} has used up its share: let the workers catch up, or skip the backlog with \`ledgermq group reset-offset\``,
    };
    return code in causes ? new LedgerError(code, causes[code]) : refusalError(context, code, { topic, group, messageId: id });
  }

  /** Every message would seem to wait for a group without offsets, such as a mistyped one. */
  #checkReads(name: string, topic: TopicState): void {
    const { groups, brokerName } = this.#parts.context.state;
    const group = groups.named(name);
    if ((group !== undefined && reads(group, topic)) || this.#pops(name, topic)) return;
    const cause = `no consumer group ${JSON.stringify(name)} reads ${topic.name} in broker group ${brokerName}`;
    throw new LedgerError('GROUP_NOT_FOUND', `${cause}: check the name, or start its first consumer. Broadcasting groups have no jobs`);
  }

  /** A group that pops from the first message on may have no offset before its first delivery. */
  #pops(group: string, { name }: TopicState): boolean {
    return this.#parts.pops.registry.of(group).some(({ topics }) => topics.has(name));
  }

  /** The groups that read a topic, sorted by name. */
  *#readers(topic: TopicState, viewer: Viewer): Task<string[]> {
    const { access, scheduler, state } = this.#parts.context;
    const { registry } = this.#parts.pops;
    const found = new Set<string>();
    for (const group of state.groups.all()) {
      if (reads(group, topic)) found.add(group.name);
      if (scheduler.shouldYield(1 + Math.min(group.offsets.size, topic.queues.length))) yield;
    }
    for (const group of registry.groups()) if (this.#pops(group, topic)) found.add(group);
    return [...found].filter((group) => access.mayInspectGroup(viewer, group)).sort((a, b) => (a < b ? -1 : 1));
  }
}

/** Each member of a broadcasting group has a place of its own, so the group has no state. */
function reads({ name, plan, members, offsets }: GroupState, topic: TopicState): boolean {
  if (plan.strategy === 'broadcasting' || name.startsWith(BROADCAST_PREFIX)) return false;
  if ([...members.values()].some(({ topics }) => topics.includes(topic.name))) return true;
  if (offsets.size < topic.queues.length) return [...offsets.keys()].some((key) => topicIdOf(key) === topic.id);
  return topic.queues.some(({ queueId }) => offsets.has(queueKey(topic.id, queueId)));
}
