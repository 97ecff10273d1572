import { checkedUser, MAX_PASSWORDS, packUser, type UserRecord } from '../../../protocol/access/user.ts';
import { checkUserSize, deletedUser, hashOfUser } from '../../../protocol/access/user-versions.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import type { ListedUser } from '../../../protocol/operations/users.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import { type Answer, checkReady } from '../../requests/answers.ts';
import { change } from '../../requests/proposals/changes.ts';
import { ANY_REQUEST, causeOf } from '../../requests/refusals/causes.ts';
import type { Accounts } from './accounts.ts';

/** Highest version that a client may set: each later change needs one more. */
const MAX_PUT_VERSION = 2 ** 52;
/**
 * An answer ends after this many records, or once they have this many bytes: each is decoded, hashed and packed in the
 * same turn.
 */
const PAGE = 256;
const PAGE_BYTES = 128 * 1024;

const TOO_MANY_USERS = `the cluster has ${StateLimits.maxUsers} users, which is the maximum, with the deleted ones: create the user under the name of a deleted one, or let programs share a user`;

/**
 * Handles administrators' requests about users (`ledgermq user`). Each broker group stores all users of the cluster.
 * The client sends a changed record to each group, and `UserReconciler` repairs a group that has missed it.
 */
export class UserService {
  readonly #context: BrokerContext;
  readonly #accounts: Pick<Accounts, 'haveAdmin' | 'passwordKey'>;

  constructor(context: BrokerContext, accounts: Pick<Accounts, 'haveAdmin' | 'passwordKey'>) {
    this.#accounts = accounts;
    this.#context = context;
  }

  put(request: RequestBody<'userPut'>): Answer<'userPut'> {
    const { name, version, deleted } = request.user;
    return change({
      command: () => {
        checkReady(this.#context);
        return { type: 'userPut', user: packUser(this.#whole(request)), repairs: false };
      },
      logged: [deleted ? 'user delete' : 'user put', { name, version }],
      cause: (code) => this.#cause(code, name),
      response: () => ({}),
    });
  }

  /**
   * The complete record to store. The client does not send the passwords that stay, but names them by their index in
   * the stored record (`kept`), so that it need not read their keys.
   * @throws LedgerError BAD_REQUEST; USER_CONFLICT if this group has another record than the client saw
   */
  #whole({ user, kept, keptFrom }: RequestBody<'userPut'>): UserRecord {
    if (user.version > MAX_PUT_VERSION)
      throw new LedgerError('BAD_REQUEST', `the version of a user can be ${MAX_PUT_VERSION} at most`);
    const passwords = [...(kept.length === 0 ? [] : this.#kept(user, kept, keptFrom)), ...user.passwords];
    if (passwords.length > MAX_PASSWORDS)
      throw new LedgerError('BAD_REQUEST', `a user can have ${MAX_PASSWORDS} passwords at most`);
    const whole = checkedUser(user.deleted ? deletedUser(user.name, user.version) : { ...user, passwords });
    checkUserSize(whole);
    return whole;
  }

  #kept({ name, salt, iterations }: UserRecord, kept: readonly number[], keptFrom: string): UserRecord['passwords'] {
    const old = this.#context.state.users.record(name);
    if (old === undefined || hashOfUser(old) !== keptFrom)
      throw new LedgerError('USER_CONFLICT', this.#cause('USER_CONFLICT', name));
    if (old.salt !== salt || old.iterations !== iterations)
      throw new LedgerError('BAD_REQUEST', 'all passwords of a user have the same salt and iterations');
    return kept.map((at) => {
      const password = old.passwords[at];
      if (password === undefined) throw new LedgerError('BAD_REQUEST', `user ${name} has no password ${at}`);
      return password;
    });
  }

  /** The user of this name, if it exists. Without a name, all users whose names come after `after`. */
  #namesToList(name: string, after: string): string[] {
    const { users } = this.#context.state;
    if (name === '') return users.names().filter((each) => each > after);
    return users.encoded(name) === undefined ? [] : [name];
  }

  list({ name, after, keys }: RequestBody<'userList'>): Answer<'userList'> {
    const { users } = this.#context.state;
    const found = this.#namesToList(name, after);
    const page: ListedUser[] = [];
    let pageBytes = 0;
    for (const each of found.slice(0, PAGE)) {
      page.push(listed(users.record(each) as UserRecord, keys));
      pageBytes += (users.encoded(each) as Uint8Array).length;
      if (pageBytes >= PAGE_BYTES) break;
    }
    return {
      users: page,
      more: found.length > page.length,
      admin: this.#accounts.haveAdmin,
      passwordKey: this.#accounts.passwordKey,
    };
  }

  #cause(code: ErrorCode, name: string): string {
    if (code === 'TOO_MANY') return TOO_MANY_USERS;
    if (code !== 'USER_CONFLICT') return causeOf(this.#context, code, ANY_REQUEST);
    return `another administrator has changed user ${name} at the same time; look at \`ledgermq user list ${name}\` and repeat the change`;
  }
}

function listed(user: UserRecord, keys: boolean): ListedUser {
  const rocketmqClients = user.passwords.some(({ sealed }) => sealed !== undefined);
  return {
    user: keys ? user : { ...user, passwords: [] },
    passwords: user.passwords.length,
    rocketmqClients,
    hash: hashOfUser(user),
  };
}
