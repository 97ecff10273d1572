import type { EventFields, EventName } from '../metrics/events.ts';
import { LedgerError } from '../protocol/errors.ts';
import { GROUP_MARKS } from '../protocol/group-mark.ts';
import type { VerifyChainRequest } from '../protocol/operations/replicas.ts';
import { Op, type RequestBody } from '../protocol/operations.ts';
import type { RequestKey } from '../protocol/request-key.ts';
import { MAX_REPLICAS } from '../raft/quorum.ts';
import { refuse, refuseUnlessReady, refuseWith, reportChange } from './answers.ts';
import type { BrokerContext } from './context.ts';
import type { AdminHooks, OwnRoutes } from './ports.ts';
import { proposeChange } from './proposals/changes.ts';
import type { PendingCommands } from './proposals/pending-commands.ts';
import { ANY_REQUEST } from './refusals/causes.ts';
import type { Session } from './session.ts';

export interface ClusterAdminOptions {
  readonly clusterId: string;
  readonly brokerName: string;
  readonly routes: OwnRoutes;
  readonly hooks: AdminHooks;
}

const isReplicaId = (id: number): boolean => Number.isInteger(id) && id >= 1 && id <= MAX_REPLICAS;
const isPort = (port: number): boolean => Number.isInteger(port) && port >= 1 && port <= 0xffff;

/** Handles operators' requests about this broker group and its replicas. Most of them go to the replica, through AdminHooks. */
export class ClusterAdminService {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #options: ClusterAdminOptions;

  constructor(context: BrokerContext, commands: PendingCommands, options: ClusterAdminOptions) {
    this.#context = context;
    this.#commands = commands;
    this.#options = options;
  }

  status(session: Session, requestId: number): void {
    const { clusterId, routes, hooks } = this.#options;
    session.respond(Op.clusterStatus, requestId, { clusterId, brokers: routes.route([]).brokers, self: hooks.raftStatus() });
  }

  raftStatus(session: Session, requestId: number): void {
    session.respond(Op.raftStatus, requestId, this.#options.hooks.raftStatus());
  }

  /** A user without permissions for a topic or group gets the same answer as for one that does not exist. */
  history(session: Session, requestId: number, request: RequestBody<'history'>): void {
    const { access } = this.#context;
    const { group, topic } = request;
    const isSeen = (group === undefined || access.seesGroup(session, group)) && (topic === undefined || access.seesTopic(session, topic));
    const found = isSeen ? this.#options.hooks.history?.read(request) : undefined;
    session.respond(Op.history, requestId, found ?? { step: 0, values: [] });
  }

  /** Marks the group as open, drained or removed. The mark is replicated state; the event log names the requester. */
  mark(session: Session, requestId: number, { mark, forced }: RequestBody<'groupMark'>, key: RequestKey | null): void {
    if (refuseUnlessReady(this.#context, session, requestId)) return;
    const event: EventName =
      mark === 'removed' ? (forced ? 'group remove forced' : 'group remove') : mark === 'drained' ? 'group drain' : 'group open';
    proposeChange(
      this.#context,
      this.#commands,
      { session, requestId, key },
      {
        op: Op.groupMark,
        command: { type: 'setSetting', name: 'groupMark', value: GROUP_MARKS.indexOf(mark) },
        logged: [event, { brokerName: this.#options.brokerName }],
        response: (_results, before) => {
          this.#options.routes.markChanged?.();
          if (forced && before === null) this.#context.metrics.forcedRemoval();
          return {};
        },
      },
    );
  }

  dropRoute(session: Session, requestId: number, { brokerName }: RequestBody<'routeDrop'>): void {
    this.#options.routes.dropGroup?.(brokerName);
    reportChange(this.#context, session, requestId, 'group remove forced', { brokerName }, null);
    session.respond(Op.routeDrop, requestId, {});
  }

  transfer(session: Session, requestId: number, { target }: RequestBody<'raftTransfer'>): void {
    reportChange(this.#context, session, requestId, 'transfer asked for', { target }, null);
    this.#options.hooks.transfer(target).then(
      () => session.respond(Op.raftTransfer, requestId, { target }),
      (error: unknown) => refuseWith(session, requestId, error),
    );
  }

  addReplica(session: Session, requestId: number, { replicaId, host, port }: RequestBody<'raftAdd'>): void {
    if (!isReplicaId(replicaId) || !isPort(port) || host === '') {
      session.refuse(requestId, 'BAD_REQUEST', `give a replica id from 1 to ${MAX_REPLICAS}, its host and its client port`);
      return;
    }
    const change = () => this.#options.hooks.addReplica({ replicaId, host, port });
    this.#changeMembers(session, requestId, Op.raftAdd, 'replica add', { replicaId, host, port }, change);
  }

  removeReplica(session: Session, requestId: number, { replicaId }: RequestBody<'raftRemove'>): void {
    if (!isReplicaId(replicaId)) {
      session.refuse(requestId, 'BAD_REQUEST', `give a replica id from 1 to ${MAX_REPLICAS}`);
      return;
    }
    this.#changeMembers(session, requestId, Op.raftRemove, 'replica remove', { replicaId }, () =>
      this.#options.hooks.removeReplica(replicaId),
    );
  }

  /** Logs the request as well as the result, because the change may take minutes and finish under another leader. */
  #changeMembers(
    session: Session,
    requestId: number,
    op: typeof Op.raftAdd | typeof Op.raftRemove,
    event: 'replica add' | 'replica remove',
    fields: EventFields,
    change: () => Promise<void>,
  ): void {
    if (!this.#context.leadership.leader) {
      refuse(this.#context, session, requestId, 'NOT_LEADER', ANY_REQUEST);
      return;
    }
    reportChange(this.#context, session, requestId, `${event} asked for`, fields, null);
    change().then(
      () => {
        reportChange(this.#context, session, requestId, event, fields, null);
        session.respond(op, requestId, {});
      },
      (error: unknown) => {
        reportChange(this.#context, session, requestId, event, fields, error instanceof LedgerError ? error.code : 'INTERNAL');
        refuseWith(session, requestId, error);
      },
    );
  }

  verifyChain(session: Session, requestId: number, request: VerifyChainRequest): void {
    this.#options.hooks.verifyChain(request).then(
      (response) => session.respond(Op.verifyChain, requestId, response),
      (error: unknown) => refuseWith(session, requestId, error),
    );
  }
}
