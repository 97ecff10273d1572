import { onTopic } from '../protocol/access/actions.ts';
import type { ErrorCode } from '../protocol/errors.ts';
import { OPERATIONS, Op, type OperationName, type RequestBody } from '../protocol/operations.ts';
import type { RequestKey } from '../protocol/request-key.ts';
import { readCurrent, refuse, refuseWith } from './answers.ts';
import { heldCause } from './archive/hold.ts';
import { brokerTime } from './broker-time.ts';
import type { BrokerContext } from './context.ts';
import { getDedupKey } from './dedup/service.ts';
import type { ListQueue } from './list-queue.ts';
import { ANY_REQUEST, causeOf } from './refusals/causes.ts';
import type { Services } from './services.ts';
import { type Request, requester, type Session } from './session.ts';

/** Answers a request with `session.respond()` or `session.refuse()`, at once or later. @param key null if the request has none */
type Handler<K extends OperationName> = (
  session: Session,
  requestId: number,
  body: RequestBody<K>,
  key: RequestKey | null,
  raw: Uint8Array,
) => void;

/** The gateway answers these itself. */
type GatewayOperation = 'hello' | 'authenticate' | 'relay';
type Handlers = { readonly [K in Exclude<OperationName, GatewayOperation>]: Handler<K> };

type StartingWith<P extends string> = Extract<keyof Handlers, `${P}${string}`>;
type MessageOperation =
  | 'ping'
  | 'route'
  | 'send'
  | 'sendDeduplicated'
  | 'sendUnique'
  | 'sendJobs'
  | 'sendRetries'
  | 'keyTopics'
  | StartingWith<'message' | 'dedup' | 'delay' | 'transaction' | 'producer' | 'schedule'>;
type JobOperation = StartingWith<'job'>;
type ConsumerOperation = 'pull' | 'sendBack' | Exclude<StartingWith<'offset' | 'group' | 'deadLetter' | 'pop'>, 'groupMark'>;

function handlersOf(services: Services, context: BrokerContext): Handlers {
  return {
    ...messageHandlers(services, context),
    ...jobHandlers(services, context),
    ...consumerHandlers(services),
    ...adminHandlers(services, context),
  };
}

/** Requests that send, look up and cancel messages. */
function messageHandlers(services: Services, context: BrokerContext): Pick<Handlers, MessageOperation> {
  const { access, metrics } = context;
  const { delays, messages, routes, schedules, searches, sends, transactions } = services;
  return {
    ping: (session, id) => session.respond(Op.ping, id, brokerTime(context)),
    route: (session, id, { topics }) => routes.answer(session, id, topics),
    send: (session, id, body, _key, raw) => sends.send('send', session, id, body, raw),
    sendDeduplicated: (session, id, body, _key, raw) => sends.send('sendDeduplicated', session, id, body, raw),
    sendUnique: (session, id, body, _key, raw) => sends.send('sendUnique', session, id, body, raw),
    sendJobs: (session, id, body, _key, raw) => sends.send('sendJobs', session, id, body, raw),
    sendRetries: (session, id, body, _key, raw) => sends.send('sendRetries', session, id, body, raw),
    dedupKeyGet: (session, id, body) => getDedupKey(context, session, id, body),
    messageGet: (session, id, body) => {
      const refused = (topic: string): boolean => refuseFor(session, id, access.refusalOf(session, 'messageGet', [onTopic(topic, 'Sub')]));
      if (body.id === '' && refused(body.topic)) return;
      answer(session, id, messages.get(body), ({ response, batch }) => {
        if (!refused(response.topic)) session.respond(Op.messageGet, id, response, batch);
      });
    },
    messageQuery: (session, id, body) => searches.query(session, id, body),
    keyTopics: (session, id, body) => searches.topics(session, id, body),
    delayCancel: (session, id, body, key) =>
      answer(session, id, delays.cancel(body, key), () => {
        metrics.event('delayed message cancel', { topic: body.topic, msgId: body.id, requestId: id, ...requester(session) });
        session.respond(Op.delayCancel, id, {});
      }),
    delayList: (session, id, body) => answer(session, id, delays.list(body), (response) => session.respond(Op.delayList, id, response)),
    delayCount: (session, id, { topic }) =>
      answer(session, id, services.delayedCounts.of(topic), (count) => session.respond(Op.delayCount, id, count)),
    transactionEnd: (session, id, body) => transactions.end(session, id, body),
    transactionOutcomes: (session, id, body) => transactions.endAll(session, id, body),
    producerHeartbeat: (session, id, body) => transactions.heartbeat(session, id, body),
    transactionGet: (session, id, body) => transactions.get(session, id, body),
    transactionList: (session, id, body) => transactions.list(session, id, body),
    scheduleSet: (session, requestId, body, key) => schedules.set({ session, requestId, key }, body),
    schedulePause: (session, requestId, body, key) => schedules.halt('schedulePause', { session, requestId, key }, body),
    scheduleResume: (session, requestId, body, key) => schedules.resume({ session, requestId, key }, body),
    scheduleRun: (session, requestId, body, key) => schedules.run({ session, requestId, key }, body),
    scheduleStop: (session, requestId, body, key) => schedules.halt('scheduleStop', { session, requestId, key }, body),
    scheduleRemove: (session, requestId, body, key) => schedules.remove({ session, requestId, key }, body),
    scheduleList: (session, id, body) => schedules.list(session, id, body),
  };
}

/** Requests about jobs and their queues. */
function jobHandlers({ jobs, jobLists, jobHealth }: Services, { metrics }: BrokerContext): Pick<Handlers, JobOperation> {
  return {
    jobState: (session, id, body) => answer(session, id, jobs.state(session, body), (found) => session.respond(Op.jobState, id, found)),
    jobRemove: (session, id, body) =>
      answer(session, id, jobs.remove(body), (isRemoved) => {
        const { topic, group, id: msgId } = body;
        if (isRemoved) metrics.event('job remove', { topic, group, msgId, requestId: id, ...requester(session) });
        session.respond(Op.jobRemove, id, { isRemoved });
      }),
    jobQueueRegister: (session, id, body) =>
      answer(session, id, jobs.registration.register(session, body), (done) => session.respond(Op.jobQueueRegister, id, done)),
    jobQueueMark: (session, id, body) => answer(session, id, jobs.notes.mark(body), () => session.respond(Op.jobQueueMark, id, {})),
    jobNote: (session, id, body) => answer(session, id, jobs.notes.read(body), (note) => session.respond(Op.jobNote, id, note)),
    jobOutcomes: (session, id, body) =>
      answer(session, id, jobs.notes.outcomes.of(body), (ends) => session.respond(Op.jobOutcomes, id, ends)),
    jobQueueList: (session, id, { from }) => jobs.registration.list(session, id, from),
    jobQueueHealth: (session, id, body) => jobHealth.list(session, id, body),
    jobFailures: (session, id, body) => answer(session, id, jobs.failures(body), (found) => session.respond(Op.jobFailures, id, found)),
    jobList: (session, id, body) =>
      answer(session, id, jobLists.list(body), ({ response, bodies }) => session.respond(Op.jobList, id, response, bodies)),
    jobCount: (session, id, body) => answer(session, id, jobLists.count(body), (counts) => session.respond(Op.jobCount, id, counts)),
    jobRemoveAll: (session, id, body) =>
      answer(session, id, jobLists.removeAll(session, body), (done) => {
        const { topic, group, isTrial } = body;
        if (done.removed > 0 && !isTrial)
          metrics.event('jobs remove', { topic, group, jobs: done.removed, requestId: id, ...requester(session) });
        session.respond(Op.jobRemoveAll, id, done);
      }),
    jobRun: (session, id, body, key) =>
      answer(session, id, jobs.run(body, key), (isStarted) => {
        const { topic, group, id: msgId } = body;
        if (isStarted) metrics.event('job run', { topic, group, msgId, requestId: id, ...requester(session) });
        session.respond(Op.jobRun, id, { isStarted });
      }),
    jobRetriesRun: (session, id, body) =>
      answer(session, id, jobs.runRetries(body), (done) => {
        const { topic, group } = body;
        if (done.started > 0) metrics.event('job retries run', { topic, group, jobs: done.started, requestId: id, ...requester(session) });
        session.respond(Op.jobRetriesRun, id, done);
      }),
  };
}

/** Requests of consumers, and about their groups. */
function consumerHandlers(services: Services): Pick<Handlers, ConsumerOperation> {
  const { backlogs, commits, controls, groupAdmin, groupRemoval, groups, pops, pulls, sendBacks } = services;
  return {
    pull: (session, id, body) => {
      backlogs.reportDrops(session, body);
      pulls.pull(session, id, body);
    },
    offsetCommit: (session, id, body, key) => commits.commit(session, id, body, key),
    offsetFetch: (session, id, body) => commits.fetch(session, id, body),
    groupJoin: (session, id, body) => groups.join(session, id, body),
    groupHeartbeat: (session, id, body) => groups.heartbeat(session, id, body),
    groupRelease: (session, id, body, key) => groups.release(session, id, body, key),
    groupIsolate: (session, id, body) => groups.isolate(session, id, body),
    groupLeave: (session, id, body) => groups.leave(session, id, body),
    groupExpired: (session, id, body) => groupAdmin.countExpired(session, id, body),
    groupHandlerError: (session, id, body) => services.diagnosis.handlerFailed(session, id, body),
    groupMembers: (session, id, { group }) => groupAdmin.members(session, id, group),
    groupLock: (session, id, body) => services.locks.lock(session, id, body),
    groupUnlock: (session, id, body) => services.locks.unlock(session, id, body),
    groupList: (session, id, body) => groupAdmin.list(session, id, body),
    groupDescribe: (session, id, { group }) => groupAdmin.describe(session, id, group),
    groupLag: (session, id, body) => groupAdmin.lag(session, id, body),
    groupResetOffset: (session, id, body, key) => groupAdmin.resetOffset(session, id, body, key),
    groupDelete: (session, id, body, key) => groupRemoval.delete(session, id, body, key),
    groupForget: (session, requestId, body, key) => backlogs.forget({ session, requestId, key }, body),
    groupSettingsSet: (session, id, body, key) => controls.setSettings(session, id, body, key),
    groupPause: (session, id, body, key) => controls.pause(session, id, body, key),
    groupResume: (session, id, body, key) => controls.resume(session, id, body, key),
    groupBackOff: (session, id, body, key) => controls.backOff(session, id, body, key),
    groupLimit: (session, id, body, key) => controls.limit(session, id, body, key),
    groupFairLimit: (session, id, body, key) => controls.fairLimit(session, id, body, key),
    groupFair: (session, id, body, key) => controls.fair(session, id, body, key),
    groupControls: (session, id, body) => controls.list(session, id, body),
    groupKeys: (session, id, body) => pops.busiestKeys.list(session, id, body),
    sendBack: (session, id, body, key) => sendBacks.sendBack(session, id, body, key),
    deadLetterMark: (session, id, body, key) => sendBacks.mark(session, id, body, key),
    deadLettersPurge: (session, requestId, body, key) => backlogs.purge({ session, requestId, key }, body),
    deadLetterRemove: (session, id, body) => sendBacks.remove(session, id, body),
    deadLetterMarks: (session, id, body) => sendBacks.marks(session, id, body),
    pop: (session, id, body, key) => {
      backlogs.reportDrops(session, body);
      services.jobs.registration.popping(session, body);
      pops.pop(session, id, body, key);
    },
    popAck: (session, id, body, key) => pops.acks.single(session, id, body, key),
    popAckRanges: (session, id, body, key) => pops.acks.ranges(session, id, body, key),
    popNotes: (session, id, body, key) => services.jobs.notes.write(session, id, body, key),
    popChange: (session, id, body, key) => pops.receipts.change(session, id, body, key),
    popBackOff: (session, id, body, key) => pops.receipts.backOff(session, id, body, key),
    popDeadLetter: (session, id, body, key) => pops.receipts.deadLetter(session, id, body, key),
    popRenew: (session, id, body) => pops.receipts.renew(session, id, body),
    popHeartbeat: (session, id, body) => pops.receipts.heartbeat(session, id, body),
    popEnd: (session, id, body) => pops.end(session, id, body),
  };
}

/** Requests about topics, quotas, users and the cluster. */
function adminHandlers(services: Services, context: BrokerContext): Omit<Handlers, MessageOperation | JobOperation | ConsumerOperation> {
  const { archive, backlogs, cluster, featureLevel, quotas, retentions, topics, users } = services;
  return {
    queueRange: (session, id, body) => topics.queueRange(session, id, body),
    topicCreate: (session, id, body, key) => topics.create(session, id, body, key),
    topicUpdate: (session, id, body, key) => topics.update(session, id, body, key),
    topicDelete: (session, id, { topic }, key) => topics.delete(session, id, topic, key),
    topicList: (session, id, body) => topics.list(session, id, body),
    topicPut: (session, id, body, key) => topics.put(session, id, body, key),
    topicReadable: (session, id, { topic }) =>
      session.respond(Op.topicReadable, id, { isReadable: context.access.mayRead(session, topic) }),
    topicUnordered: (session, id, { topic }) => topics.warnings.report(session, id, topic),
    quotaSet: (session, id, body, key) => quotas.set(session, id, body, key),
    quotaRemove: (session, id, body, key) => quotas.remove(session, id, body, key),
    quotaList: (session, id) => quotas.list(session, id),
    retentionSet: (session, id, body, key) => retentions.set(session, id, body, key),
    retentionRemove: (session, id, body, key) => retentions.remove(session, id, body, key),
    retentionList: (session, id) => retentions.list(session, id),
    backlogPolicySet: (session, requestId, body, key) => backlogs.setPolicy({ session, requestId, key }, body),
    backlogPolicyList: (session, id) => backlogs.listPolicies(session, id),
    dropList: (session, id) => backlogs.listDrops(session, id),
    dropsClear: (session, requestId, body, key) => backlogs.clearDrops({ session, requestId, key }, body),
    userPut: (session, id, body, key) => users.put(session, id, body, key),
    userList: (session, id, body) => users.list(session, id, body),
    clusterStatus: (session, id) => cluster.status(session, id),
    raftStatus: (session, id) => cluster.raftStatus(session, id),
    history: (session, id, body) => cluster.history(session, id, body),
    diagnose: (session, id) => services.diagnosis.diagnose(session, id),
    raftTransfer: (session, id, body) => cluster.transfer(session, id, body),
    raftAdd: (session, id, body) => cluster.addReplica(session, id, body),
    raftRemove: (session, id, body) => cluster.removeReplica(session, id, body),
    groupMark: (session, id, body, key) => cluster.mark(session, id, body, key),
    routeDrop: (session, id, body) => cluster.dropRoute(session, id, body),
    archiveSync: (session, id, body) => archive.sync(session, id, body),
    clusterResume: (session, id, body) => archive.resume(session, id, body),
    verifyChain: (session, id, body) => cluster.verifyChain(session, id, body),
    featureLevelRaise: (session, id, { level }) =>
      featureLevel.raise(level, { by: `${session.clientId} (${session.address})`, ...requester(session) }, (error, now) => {
        if (error !== null) session.refuse(id, error, raiseCause(context, error));
        else session.respond(Op.featureLevelRaise, id, { featureLevel: now });
      }),
  };
}

function raiseCause(context: BrokerContext, code: ErrorCode): string {
  if (code !== 'FEATURE_LEVEL') return causeOf(context, code, ANY_REQUEST);
  const { brokerName, featureLevel } = context.state;
  return `broker group ${brokerName} stays at feature level ${featureLevel}, because a replica is down or runs a release without the requested level; \`ledgermq raft status\` shows the replicas`;
}

/** @returns whether there is a reason, with which the request was refused */
function refuseFor(session: Session, requestId: number, reason: string | null): boolean {
  if (reason !== null) session.refuse(requestId, 'NO_PERMISSION', reason);
  return reason !== null;
}

function answer<T>(session: Session, requestId: number, result: Promise<T>, respond: (value: T) => void): void {
  result.then(respond, (error: unknown) => refuseWith(session, requestId, error));
}

interface Route {
  readonly name: keyof Handlers;
  readonly operation: (typeof OPERATIONS)[keyof Handlers];
  readonly handler: Handler<never>;
}

/** Whether an application could take a barred replica's answer for the state of the site that serves. Operators may still look. */
function mayMislead(name: Route['name'], { answeredBy, needs }: Route['operation'], body: unknown): boolean {
  if (name === 'route') return (body as RequestBody<'route'>).topics.length > 0;
  return name === 'pull' || (answeredBy !== 'any' && !(typeof needs === 'object' && 'cluster' in needs));
}

/** Passes each request to its handler, or rejects it if this replica may not answer it or the user has no permission. */
export class Dispatcher {
  readonly #context: BrokerContext;
  readonly #routes: ReadonlyMap<number, Route>;
  readonly #lists: ListQueue;

  constructor(context: BrokerContext, services: Services) {
    this.#context = context;
    this.#lists = services.lists;
    const handlers = Object.entries(handlersOf(services, context)) as [keyof Handlers, Handler<never>][];
    this.#routes = new Map(handlers.map(([name, handler]) => [Op[name], { name, operation: OPERATIONS[name], handler }]));
  }

  dispatch(session: Session, request: Request): void {
    const { op, requestId } = request;
    const route = this.#routes.get(op);
    if (route === undefined) {
      refuse(this.#context, session, requestId, 'UNKNOWN_OPERATION', ANY_REQUEST);
      return;
    }
    switch (route.operation.answeredBy) {
      case 'currentLeader': {
        const serve = (): void => this.#serve(route, session, request);
        readCurrent(this.#context, session, requestId, route.operation.isList ? () => this.#lists.add(session, serve) : serve);
        break;
      }
      case 'leader':
        // The leader decides about permissions, too: other replicas may not know the newest ones yet.
        if (!this.#context.leadership.leader) refuse(this.#context, session, requestId, 'NOT_LEADER', ANY_REQUEST);
        else this.#serve(route, session, request);
        break;
      default:
        this.#serve(route, session, request);
    }
  }

  #serve({ name, operation, handler }: Route, session: Session, { requestId, body, raw, key }: Request): void {
    const refusal = this.#context.access.refusal(session, name, operation.needs, body);
    if (refuseFor(session, requestId, refusal)) return;
    const { archive, brokerName } = this.#context.state;
    const { bar } = this.#context.leadership;
    if (bar !== null && mayMislead(name, operation, body)) session.refuse(requestId, 'NOT_READY', bar);
    else if (archive.isHeld && operation.movesMessages) session.refuse(requestId, 'NOT_READY', heldCause(brokerName));
    else handler(session, requestId, body as never, key ?? null, raw);
  }
}
