import { type Command, InvalidArgumentError, Option } from 'commander';
import { type User, withPermissions } from '../../client/admin/user-records.ts';
import {
  entryOf,
  type PermissionEntry,
  UserAdmin,
  type UserChange,
  type UserOutcome,
  userNotFound,
} from '../../client/admin/users.ts';
import type { Action } from '../../protocol/access/actions.ts';
import {
  actionsOf,
  type Permission,
  permissionWarning,
  resourceOf,
  showPermission,
  sourceOf,
} from '../../protocol/access/permissions.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, programName, rethrowAsUsage, usageError } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { newPassword, PASSWORD_FILE, PASSWORD_STDIN, type PasswordFlags } from '../input/password.ts';
import { endWith, failedField, failedGroups, listed } from '../output/failed-groups.ts';
import { formatTable, note, write, writeJson } from '../output/output.ts';

/** Entries as they are typed, without effect and addresses. */
type Entry = Pick<Permission, 'resource' | 'actions'>;

interface RecordFlags extends ClientFlags, PasswordFlags {
  readonly allow?: readonly Entry[];
  readonly deny?: readonly Entry[];
  readonly from?: readonly string[];
  readonly type?: 'super' | 'normal';
  readonly dnsName?: readonly string[];
  readonly rocketmqClients?: boolean;
}
interface UpdateFlags extends RecordFlags {
  readonly revoke?: readonly string[];
  readonly enable?: boolean;
  readonly disable?: boolean;
  readonly newPassword?: boolean;
  readonly addPassword?: boolean;
  readonly removeOldPassword?: boolean;
}
interface ExplainFlags extends ClientFlags {
  readonly topic?: string;
  readonly group?: string;
  readonly cluster?: boolean;
  readonly action: Action;
  readonly from?: string;
}

export function register(program: Command, context: Context): void {
  const user = program
    .command('user')
    .description(
      'Manages users and their permissions. A change is sent to every broker group, and each group decides by its own copy.',
    );
  const sub = (name: string, text: string): Command => withClientFlags(user.command(name).description(text));
  withRecord(
    sub(
      'create',
      'Creates a user. Without --password-file and --password-stdin it gets a random password, which is printed once, alone on standard output.',
    ).argument('<name>'),
  )
    .option(...PASSWORD_FILE)
    .option(...PASSWORD_STDIN)
    .option(
      '--rocketmq-clients',
      "let RocketMQ's own clients log in, too, with the name as access key and the password as secret; brokers then store the password in a form that they can read",
    )
    .action((name: string, flags: RecordFlags) => create(context, name, flags));
  sub('list', 'Lists users and their permissions.')
    .argument('[names...]', 'only these users')
    .option('--deleted', 'list deleted users instead; their names can be used again')
    .action((names: string[], flags: ClientFlags & { deleted?: boolean }) => list(context, names, flags));
  const update = sub(
    'update',
    'Changes a user. What is not named stays as it is. Without a change, the user is sent to all broker groups again.',
  ).argument('<name>');
  withRecord(update)
    .option('--revoke <resource>', 'remove all entries for this resource; repeat it for more', each(parsed(resourceOf)))
    .option('--enable', 'let the user log in again')
    .option('--disable', 'end the sessions of the user and refuse its logins')
    .option('--new-password', 'replace all passwords')
    .option('--add-password', 'add a second password; the first one still works')
    .option('--remove-old-password', 'keep only the newest password')
    .option(...PASSWORD_FILE)
    .option(...PASSWORD_STDIN)
    .option(
      '--rocketmq-clients',
      "with a new password: RocketMQ's own clients can use it, too; default: as with the old one",
    )
    .option('--no-rocketmq-clients', 'with a new password: they cannot')
    .action((name: string, flags: UpdateFlags) => change(context, name, flags));
  sub('delete', 'Deletes a user and ends its sessions.')
    .argument('<name>')
    .action((name: string, flags: ClientFlags) => remove(context, name, flags));
  sub('explain', 'Says whether a user may do something, and by which entry.')
    .argument('<name>')
    .option('--topic <topic>', 'a topic')
    .option('--group <group>', 'a consumer group')
    .option('--cluster', 'the cluster')
    .requiredOption('--action <action>', 'Pub, Sub, Create, Update, Delete, Get or List', parsed(actionOf))
    .option('--from <address>', 'address of the client, if the entries of the user depend on it')
    .action((name: string, flags: ExplainFlags) => explain(context, name, flags));
}

function withRecord(command: Command): Command {
  return command
    .option(
      '--allow <entry>',
      "add a permission: actions and a resource, like 'Pub,Sub Topic:orders*'; repeat it for more",
      each(entryFrom),
    )
    .option('--deny <entry>', 'add an exception, in the same form', each(entryFrom))
    .option(
      '--from <network>',
      'the added entries apply only from this address or network; repeat it for more',
      each(parsed(sourceOf)),
    )
    .addOption(new Option('--type <type>', 'a super user may do everything').choices(['normal', 'super']))
    .option('--dns-name <name>', 'log in by client certificates for this name; repeat it for more', each(String));
}

/** Collects the values of a repeated option. */
function each<T>(parse: (text: string) => T): (text: string, before?: readonly T[]) => readonly T[] {
  return (text, before = []) => [...before, parse(text)];
}

/** Converts errors of a parser of the protocol to those of an option. */
function parsed<T>(parse: (text: string) => T): (text: string) => T {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      throw error instanceof LedgerError ? new InvalidArgumentError(error.detail) : error;
    }
  };
}

const entryFrom = parsed((text: string): Entry => {
  const [, actions = '', resource = ''] = /^(.*?)\s+(\*|\w+\s*:.*)$/.exec(text.trim()) ?? [];
  if (resource === '')
    throw new InvalidArgumentError("Use actions and a resource, like 'Pub,Sub Topic:orders*' or 'Sub Group:billing'");
  return { actions: actionsOf(actions), resource: resourceOf(resource) };
});

function actionOf(text: string): Action {
  const [action, ...more] = actionsOf(text);
  if (action === undefined || action === 'All' || more.length > 0)
    throw new LedgerError('BAD_REQUEST', 'Use one of Pub, Sub, Create, Update, Delete, Get, List');
  return action;
}

function added(context: Context, { allow = [], deny = [], from: sources = [] }: RecordFlags): PermissionEntry[] {
  if (sources.length > 0 && allow.length + deny.length === 0) throw usageError('--from needs --allow or --deny');
  for (const warning of [...allow, ...deny].map(permissionWarning))
    if (warning !== null) note(context, `warning: ${warning}`);
  return [
    ...allow.map((entry) => ({ ...entry, sources })),
    ...deny.map((entry) => ({ ...entry, sources, effect: 'Deny' as const })),
  ];
}

function recordOf({ type, dnsName }: RecordFlags): UserChange {
  return { ...(type === undefined ? {} : { type }), ...(dnsName === undefined ? {} : { dnsNames: dnsName }) };
}

async function create(context: Context, name: string, flags: RecordFlags): Promise<void> {
  const permissions = withPermissions([], added(context, flags).map(entryOf));
  const byCertificate = flags.dnsName !== undefined && flags.passwordFile === undefined && flags.passwordStdin !== true;
  const given = byCertificate ? null : await newPassword(context, flags);
  const { rocketmqClients = false } = flags;
  if (rocketmqClients && given === null)
    throw usageError('--rocketmq-clients needs a password: add --password-file or --password-stdin');
  const definition = {
    ...recordOf(flags),
    permissions,
    ...(given === null ? {} : { password: given.password, rocketmqClients }),
  };
  const outcome = await asked(context, flags, (users) => users.create(name, definition));
  report(context, flags, name, 'created', outcome, given?.isGenerated === true ? given.password : null);
}

async function change(context: Context, name: string, flags: UpdateFlags): Promise<void> {
  const {
    revoke = [],
    enable,
    disable,
    newPassword: replaces = false,
    addPassword: adds = false,
    removeOldPassword = false,
  } = flags;
  const entries = added(context, flags).map(entryOf);
  const changesRecord =
    entries.length + revoke.length > 0 ||
    [enable, disable, flags.type, flags.dnsName].some((flag) => flag !== undefined);
  const passwordChanges = [replaces, adds, removeOldPassword].filter(Boolean).length;
  if (enable === true && disable === true) throw usageError('give either --enable or --disable, not both');
  if (passwordChanges > 1 || (passwordChanges === 1 && changesRecord))
    throw usageError('--new-password, --add-password and --remove-old-password each need a command of their own');
  if (!replaces && !adds && (flags.passwordFile !== undefined || flags.passwordStdin === true))
    throw usageError(
      'say what the password is for: --new-password replaces all others, and --add-password leaves the first one valid',
    );
  const { rocketmqClients } = flags;
  if (rocketmqClients !== undefined && !replaces && !adds)
    throw usageError(
      `--${rocketmqClients ? '' : 'no-'}rocketmq-clients needs a new password, since brokers do not know the present one: add --new-password, or --add-password, which leaves the present one valid`,
    );
  if (removeOldPassword) {
    const outcome = await asked(context, flags, (users) => users.removeOldPassword(name));
    return report(context, flags, name, 'old password removed', outcome, null);
  }
  if (replaces || adds) {
    const { password, isGenerated } = await newPassword(context, flags);
    const outcome = await asked(context, flags, (users) =>
      users.setPassword(name, password, {
        keepOld: adds,
        ...(rocketmqClients === undefined ? {} : { rocketmqClients }),
      }),
    );
    return report(
      context,
      flags,
      name,
      adds ? 'second password added' : 'new password set',
      outcome,
      isGenerated ? password : null,
    );
  }
  const isEnabled = enable === true || disable === true ? { enabled: enable === true } : {};
  const outcome = await asked(context, flags, (users) =>
    users.update(name, ({ permissions }) => {
      const missing = revoke.find((resource) => !permissions.some((entry) => entry.resource === resource));
      if (missing !== undefined) throw usageError(`--revoke: ${name} has no entry for ${missing}`);
      const left = permissions.filter(({ resource }) => !revoke.includes(resource));
      return { ...recordOf(flags), ...isEnabled, permissions: withPermissions(left, entries) };
    }),
  );
  report(context, flags, name, changesRecord ? 'updated' : 'sent', outcome, null);
}

async function remove(context: Context, name: string, flags: ClientFlags): Promise<void> {
  const outcome = await asked(context, flags, (users) => users.delete(name));
  report(context, flags, name, 'deleted', outcome, null);
}

async function asked<T>(context: Context, flags: ClientFlags, ask: (users: UserAdmin) => Promise<T>): Promise<T> {
  using session = await AdminSession.open(context, flags);
  return await ask(new UserAdmin(session.port)).catch(rethrowAsUsage);
}

/** @param password a generated one: this is the only time that it is shown */
function report(
  context: Context,
  flags: ClientFlags,
  name: string,
  what: string,
  { version, done, failed }: UserOutcome,
  password: string | null,
): void {
  if (flags.json)
    writeJson(context, {
      name,
      version,
      ...(password === null ? {} : { password }),
      done,
      failed: failedGroups(failed),
    });
  else {
    // Only the password goes to standard output, so that it can be redirected to a file.
    note(
      context,
      `user ${name}: ${what} at ${listed(done)}${password === null ? '' : '. Its password is shown only once'}`,
    );
    if (password !== null) write(context, `${password}\n`);
  }
  endWith(context, failed);
}

async function list(
  context: Context,
  names: readonly string[],
  flags: ClientFlags & { readonly deleted?: boolean },
): Promise<void> {
  const found = await asked(context, flags, (users) => users.list({ deleted: flags.deleted ?? false }));
  const missing = names.find((name) => !found.users.some((user) => user.name === name));
  if (missing !== undefined) {
    endWith(context, found.failed);
    throw userNotFound(missing);
  }
  const users = found.users.filter(({ name }) => names.length === 0 || names.includes(name));
  if (flags.json) writeJson(context, { users, ...failedField(found.failed) });
  else
    write(
      context,
      formatTable(
        ['name', 'type', 'enabled', 'passwords', 'rocketmq clients', 'dns names', 'permissions'],
        users.map(rowOf),
      ),
    );
  for (const { name, differing, deleted } of users) {
    if (differing.length === 0) continue;
    const remedy = deleted ? '' : `; to send it there: ${programName(context)} user update ${name}`;
    note(context, `${name} is different at ${differing.join(', ')}${remedy}`);
  }
  endWith(context, found.failed);
}

function rowOf({
  name,
  type,
  enabled,
  passwords,
  rocketmqClients,
  dnsNames,
  permissions,
}: User): (string | number | boolean)[] {
  return [
    name,
    type,
    enabled,
    passwords,
    rocketmqClients,
    dnsNames.join(', '),
    permissions.map(showPermission).join('; '),
  ];
}

async function explain(context: Context, name: string, flags: ExplainFlags): Promise<void> {
  const { topic, group, cluster, action, from } = flags;
  const resources = [
    ...(topic === undefined ? [] : [`Topic:${topic}`]),
    ...(group === undefined ? [] : [`Group:${group}`]),
    ...(cluster === true ? ['Cluster:*'] : []),
  ];
  const [resource] = resources;
  if (resource === undefined || resources.length > 1) throw usageError('give one of --topic, --group and --cluster');
  const question = { resource, action, ...(from === undefined ? {} : { from }) };
  const { allowed, by, reason } = await asked(context, flags, (users) => users.explain(name, question));
  if (flags.json) writeJson(context, { name, ...question, allowed, by, reason });
  else write(context, `${allowed ? 'allowed' : 'refused'}: ${by === null ? reason : showPermission(by)}\n`);
}
