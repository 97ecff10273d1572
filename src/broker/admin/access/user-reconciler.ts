import { checkedUser, packUser, type UserRecord } from '../../../protocol/access/user.ts';
import { checkUserSize, isSameUser, winsOver } from '../../../protocol/access/user-versions.ts';
import type { ClusterGossip } from '../../../routing/gossip-port.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { FirstCatchUp } from './first-catch-up.ts';

export type ClusterUsers = Pick<ClusterGossip, 'shareUsers' | 'mayLackUsers'>;

/** Maximum number of proposals in flight. Further records are dropped: gossip brings them again. */
const MAX_PROPOSED = 256;

/** Updates a group that was away while users changed: its leader proposes the newer records that other groups have. */
export class UserReconciler implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /** The names of the users whose proposals are in flight. */
  readonly #proposed = new Set<string>();
  /** The last proposal failed because the table of users is full. */
  #wasFull = false;

  /** @param catchUp before it is done, this replica may have older users than its group */
  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    cluster: ClusterUsers,
    catchUp: Pick<FirstCatchUp, 'isDone'>,
  ) {
    this.#context = context;
    this.#commands = commands;
    const { state } = context;
    cluster.shareUsers({
      users: state.users,
      accepts: () => catchUp.isDone,
      heard: (user) => this.#heard(user),
    });
  }

  leadershipLost(): void {
    this.#proposed.clear();
  }

  #heard(user: UserRecord): void {
    const { name, version } = user;
    const own = this.#context.state.users.record(name);
    if (!this.#context.leadership.ready || (own !== undefined && !winsOver(user, own))) return;
    if (this.#proposed.has(name) || this.#proposed.size >= MAX_PROPOSED || !isValid(user)) return;
    this.#proposed.add(name);
    this.#commands.propose({ type: 'userPut', user: packUser(user), repairs: true }, (error) => {
      this.#proposed.delete(name);
      // Without capacity for more users, every exchange brings the same ones again.
      const isNews = error !== 'TOO_MANY' || !this.#wasFull;
      this.#wasFull = error === 'TOO_MANY';
      if (isNews) this.#context.metrics.event('user reconciled', { name, version, error: error ?? '' });
    });
  }
}

/** Another group has accepted the record, so this can only fail if that group runs a release with other rules. */
function isValid(user: UserRecord): boolean {
  try {
    checkUserSize(user);
    return isSameUser(checkedUser(user), user);
  } catch {
    return false;
  }
}
