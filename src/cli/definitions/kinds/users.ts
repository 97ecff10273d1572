import { entryOf, type PermissionEntry, UserAdmin } from '../../../client/admin/users.ts';
import { flag, list, text, word } from '../../../client/options/field.ts';
import { Shape } from '../../../client/options/shape.ts';
import type { Permission } from '../../../protocol/access/permissions.ts';
import { checkPassword, scramKeys, verifierOf } from '../../../protocol/access/scram.ts';
import { ADMIN, checkedUser } from '../../../protocol/access/user.ts';
import { deletedUser } from '../../../protocol/access/user-versions.ts';
import { Op } from '../../../protocol/operations.ts';
import { changedFields, type Existing, invalid, type Kind, needAll, type Target } from '../kind.ts';

interface Rights {
  readonly type: 'super' | 'normal';
  readonly enabled: boolean;
  readonly dnsNames: readonly string[];
  readonly permissions: readonly Permission[];
}

/**
 * Without a password, an existing user keeps its passwords and `rocketmqClients`, which depends on how they are stored.
 */
interface Definition extends Rights {
  readonly name: string;
  readonly rocketmqClients: boolean;
  readonly passwordFile?: string;
  readonly passwordVariable?: string;
}

const PERMISSION = new Shape<PermissionEntry>(
  'permissions',
  { resource: text, actions: list(text, 'actions'), sources: list(text, 'addresses'), effect: word(['Allow', 'Deny']) },
  { required: ['resource', 'actions'] },
);
const SHAPE = new Shape<Partial<Definition> & { name: string }>(
  'users',
  {
    name: text,
    type: word(['normal', 'super']),
    enabled: flag,
    dnsNames: list(text, 'names'),
    permissions: list(PERMISSION, 'permissions'),
    rocketmqClients: flag,
    passwordFile: text,
    passwordVariable: text,
  },
  { required: ['name'], known: { password: 'passwordFile or passwordVariable, which keep it out of this file' } },
);

function rightsOf({ type, enabled, dnsNames, permissions }: Rights): Rights {
  const entries = permissions.map(({ resource, actions, sources, effect }) => ({ resource, actions, sources, effect }));
  return { type, enabled, dnsNames, permissions: entries };
}

/** @returns the password that must be set; undefined if the file has none, or if the user has it already */
async function newPassword(
  wanted: Definition,
  existing: Existing<Definition> | undefined,
  target: Target,
): Promise<string | undefined> {
  const password = await target.secret({ file: wanted.passwordFile, variable: wanted.passwordVariable });
  if (password !== undefined) checkPassword(password);
  if (password === undefined || existing?.definition.rocketmqClients !== wanted.rocketmqClients) return password;
  const { body } = await target.session.leader(Op.userList, { name: wanted.name, after: '', keys: true });
  const user = body.users[0]?.user;
  if (user === undefined || user.passwords.length === 0) return password;
  const { storedKey } = verifierOf(await scramKeys(password, user.salt, user.iterations));
  return user.passwords.some((stored) => stored.storedKey === storedKey) ? undefined : password;
}

/** The passwords of RocketMQ's clients are encrypted with a key that all brokers share. */
async function needSigningKey({ session }: Target): Promise<void> {
  const { answers } = needAll(await session.leaders(Op.userList, { name: ADMIN, after: '', keys: false }));
  const keys = new Set(answers.map(({ body }) => body.passwordKey));
  if (keys.size > 1 || keys.has(''))
    throw invalid('rocketmqClients needs the setting signingKeyFile, with the same file at all brokers');
}

const lockedOut = (): Error =>
  invalid('this command runs as that user, and would lock itself out; log in as another super user');

export const USERS: Kind<Definition> = {
  section: 'users',
  entry: {
    read(value) {
      const { permissions = [], ...given } = SHAPE.read(value);
      if (given.passwordFile !== undefined && given.passwordVariable !== undefined)
        throw invalid('give either passwordFile or passwordVariable');
      const defaults = { ...deletedUser(given.name, 1), type: 'normal', enabled: true } as const;
      return {
        rocketmqClients: false,
        ...given,
        ...rightsOf(checkedUser({ ...defaults, ...given, permissions: permissions.map(entryOf) })),
      };
    },
  },
  nameOf: ({ name }) => `user ${name}`,
  async list({ session }) {
    const { users } = needAll(await new UserAdmin(session.port).list());
    return users.map((user) => ({
      definition: { name: user.name, ...rightsOf(user), rocketmqClients: user.rocketmqClients },
      isUneven: user.differing.length > 0,
    }));
  },
  async differences(wanted, existing, target) {
    const password = await newPassword(wanted, existing, target);
    return [
      ...changedFields(rightsOf(wanted), rightsOf(existing.definition)),
      ...(password === undefined ? [] : ['password']),
    ];
  },
  async put(wanted, existing, target) {
    const { name, type, enabled, dnsNames, rocketmqClients } = wanted;
    const users = new UserAdmin(target.session.port);
    const password = await newPassword(wanted, existing, target);
    const keepsNames = existing?.definition.dnsNames.every((each) => dnsNames.includes(each)) ?? true;
    if (name === target.caller && (type !== 'super' || !enabled || !keepsNames || password !== undefined))
      throw lockedOut();
    if (rocketmqClients && password !== undefined) await needSigningKey(target);
    if (existing === undefined && password === undefined && dnsNames.length === 0)
      target.warn(`user ${name} cannot log in until it has a password: add passwordFile or passwordVariable`);
    return async () => {
      const login = password === undefined ? {} : { password, rocketmqClients };
      needAll(
        await (existing === undefined
          ? users.create(name, { ...rightsOf(wanted), ...login })
          : users.update(name, rightsOf(wanted))),
      );
      if (existing !== undefined && password !== undefined)
        needAll(await users.setPassword(name, password, { rocketmqClients }));
    };
  },
  remove({ definition: { name } }, { session, caller }) {
    if (name === caller) throw lockedOut();
    return async () => void needAll(await new UserAdmin(session.port).delete(name));
  },
};
