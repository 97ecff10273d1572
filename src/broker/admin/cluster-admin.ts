import type { EventFields, EventName } from '../../metrics/events.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { GROUP_MARKS } from '../../protocol/group-mark.ts';
import type { VerifyChainRequest } from '../../protocol/operations/replicas.ts';
import type { RequestBody } from '../../protocol/operations.ts';
import { MAX_REPLICAS } from '../../raft/quorum.ts';
import type { BrokerContext } from '../context.ts';
import type { AdminHooks, OwnRoutes } from '../ports.ts';
import { type Answer, type Asking, checkReady, reportChange } from '../requests/answers.ts';
import { change } from '../requests/proposals/changes.ts';
import { ANY_REQUEST, refusalError } from '../requests/refusals/causes.ts';
import type { Session } from '../requests/session.ts';

export interface ClusterAdminOptions {
  readonly clusterId: string;
  readonly brokerName: string;
  readonly routes: OwnRoutes;
  readonly hooks: AdminHooks;
}

const isReplicaId = (id: number): boolean => Number.isInteger(id) && id >= 1 && id <= MAX_REPLICAS;
const isPort = (port: number): boolean => Number.isInteger(port) && port >= 1 && port <= 0xffff;

/**
 * Handles operators' requests about this broker group and its replicas. Most of them go to the replica, through
 * AdminHooks.
 */
export class ClusterAdminService {
  readonly #context: BrokerContext;
  readonly #options: ClusterAdminOptions;

  constructor(context: BrokerContext, options: ClusterAdminOptions) {
    this.#context = context;
    this.#options = options;
  }

  status(): Answer<'clusterStatus'> {
    const { clusterId, routes, hooks } = this.#options;
    return { clusterId, brokers: routes.route([]).brokers, self: hooks.raftStatus() };
  }

  raftStatus(): Answer<'raftStatus'> {
    return this.#options.hooks.raftStatus();
  }

  /**
   * The metrics of the last hour, for charts. A user without permissions for a topic or group gets the same answer as
   * for one that does not exist.
   */
  history(request: RequestBody<'history'>, session: Session): Answer<'history'> {
    const { access } = this.#context;
    const { group, topic } = request;
    const isSeen =
      (group === undefined || access.seesGroup(session, group)) &&
      (topic === undefined || access.seesTopic(session, topic));
    const found = isSeen ? this.#options.hooks.history?.read(request) : undefined;
    return found ?? { step: 0, values: [] };
  }

  /** Marks the group as open, drained or removed. The mark is replicated state; the event log names the requester. */
  mark({ mark, forced }: RequestBody<'groupMark'>): Answer<'groupMark'> {
    checkReady(this.#context);
    const event = eventOfMark(mark, forced);
    return change({
      command: { type: 'setSetting', name: 'groupMark', value: GROUP_MARKS.indexOf(mark) },
      logged: [event, { brokerName: this.#options.brokerName }],
      response: (_results, before) => {
        this.#options.routes.markChanged?.();
        if (forced && before === null) this.#context.metrics.forcedRemoval();
        return {};
      },
    });
  }

  /** Removes another broker group, which an operator has given up, from this replica's routes. */
  dropRoute({ brokerName }: RequestBody<'routeDrop'>, asking: Asking): Answer<'routeDrop'> {
    this.#options.routes.dropGroup?.(brokerName);
    reportChange(this.#context, asking, 'group remove forced', { brokerName });
    return {};
  }

  /** Hands the leadership over. A request that names another leader in `from` leaves this leader in place. */
  transfer({ target, from }: RequestBody<'raftTransfer'>, asking: Asking): Answer<'raftTransfer'> {
    const { role, replicaId } = this.#options.hooks.raftStatus();
    if (role === 'leader' && (from ?? replicaId) !== replicaId) return { target: replicaId };

    reportChange(this.#context, asking, 'transfer asked for', { target });
    return this.#options.hooks.transfer(target).then(() => ({ target }));
  }

  addReplica({ replicaId, host, port }: RequestBody<'raftAdd'>, asking: Asking): Answer<'raftAdd'> {
    if (!isReplicaId(replicaId) || !isPort(port) || host === '')
      throw new LedgerError('BAD_REQUEST', `give a replica id from 1 to ${MAX_REPLICAS}, its host and its client port`);
    const replica = { replicaId, host, port };
    return this.#changeMembers(asking, 'replica add', replica, () => this.#options.hooks.addReplica(replica));
  }

  removeReplica({ replicaId }: RequestBody<'raftRemove'>, asking: Asking): Answer<'raftRemove'> {
    if (!isReplicaId(replicaId)) throw new LedgerError('BAD_REQUEST', `give a replica id from 1 to ${MAX_REPLICAS}`);
    return this.#changeMembers(asking, 'replica remove', { replicaId }, () =>
      this.#options.hooks.removeReplica(replicaId),
    );
  }

  /** Logs the request as well as the result, because the change may take minutes and finish under another leader. */
  #changeMembers(
    asking: Asking,
    event: 'replica add' | 'replica remove',
    fields: EventFields,
    run: () => Promise<void>,
  ): Answer<'raftAdd'> {
    const context = this.#context;
    if (!context.leadership.leader) throw refusalError(context, 'NOT_LEADER', ANY_REQUEST);
    reportChange(context, asking, `${event} asked for`, fields);
    return run().then(
      () => {
        reportChange(context, asking, event, fields);
        return {};
      },
      (error: unknown) => {
        reportChange(context, asking, event, fields, error instanceof LedgerError ? error.code : 'INTERNAL');
        throw error;
      },
    );
  }

  verifyChain(request: VerifyChainRequest): Answer<'verifyChain'> {
    return this.#options.hooks.verifyChain(request);
  }
}

function eventOfMark(mark: RequestBody<'groupMark'>['mark'], forced: boolean | undefined): EventName {
  if (mark === 'removed') return forced ? 'group remove forced' : 'group remove';
  return mark === 'drained' ? 'group drain' : 'group open';
}
