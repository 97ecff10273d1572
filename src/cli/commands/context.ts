import { resolve } from 'node:path';
import type { Command } from 'commander';
import { exposedSecret } from '../../server/process/exposed-files.ts';
import { addressesIn } from '../connection/addresses.ts';
import { contextNamed, optionsOf, PRECEDENCE } from '../connection/chosen-context.ts';
import {
  checkContext,
  DEFAULT_CONTEXT,
  type NamedContext,
  readContexts,
  saveContexts,
} from '../connection/named-contexts.ts';
import { type Context, programName, usageError } from '../context.ts';
import { typedPath } from '../input/typed-path.ts';
import { formatFields, formatTable, note, write, writeJson } from '../output/output.ts';

interface SetFlags {
  readonly endpoint?: string;
  readonly user?: string;
  readonly passwordFile?: string;
  readonly caFile?: string;
}
interface ShowFlags {
  readonly json?: boolean;
}

const NAME_WIDTH = 15;

export function register(program: Command, context: Context): void {
  const contexts = program
    .command('context')
    .description(
      `Saves addresses and logins of clusters under names. Other commands use the chosen one.\n${PRECEDENCE}`,
    );
  const path = (text: string): string => resolve(typedPath(text));
  contexts
    .command('set')
    .description(
      'Saves a context, or changes the given parts of an existing one. To drop a part, remove the context first.',
    )
    .argument('<name>')
    .option('--endpoint <urls>', 'broker addresses, comma-separated')
    .option('--user <name>', 'user to log in as; needs --password-file')
    .option('--password-file <file>', 'file with the password of the user; only its path is saved', path)
    .option('--ca-file <file>', "file with the certificate of the CA that issued the brokers' certificates", path)
    .action((name: string, flags: SetFlags) => set(context, name, flags));
  contexts
    .command('use')
    .summary('Chooses the context for all terminals.')
    .description(
      `Chooses the context for all terminals; \`default\` is the local address without a login.\n${PRECEDENCE}`,
    )
    .argument('<name>')
    .action((name: string) => use(context, name));
  contexts
    .command('list')
    .description('Lists the saved contexts.')
    .option('--json', 'print one JSON document')
    .action((flags: ShowFlags) => list(context, flags));
  contexts
    .command('show')
    .description('Shows a context.')
    .argument('[name]', 'default: the context in use')
    .option('--json', 'print one JSON document')
    .action((name: string | undefined, flags: ShowFlags) => show(context, name, flags));
  contexts
    .command('remove')
    .description('Removes a context. The files that it names stay.')
    .argument('<name>')
    .action((name: string) => remove(context, name));
}

async function set(context: Context, name: string, flags: SetFlags): Promise<void> {
  const saved = readContexts(context);
  const place = `context ${name}`;
  const before = saved.contexts.find((one) => one.name === name);
  const endpoint = flags.endpoint ?? before?.endpoint;
  if (endpoint === undefined)
    throw usageError(`${place} does not exist yet: give the addresses of its brokers with --endpoint`);
  // The saved file has the password of the former user.
  if (flags.user !== undefined && flags.passwordFile === undefined) throw usageError('--user needs --password-file');
  const named: NamedContext = { ...before, ...flags, name, endpoint: addressesIn(endpoint, '--endpoint').join(',') };
  checkContext(named, place);
  // Finds a wrong path now, and not at the first use.
  optionsOf(named);
  for (const warning of exposedSecret('--password-file', named.passwordFile ?? ''))
    note(context, `warning: ${warning}`);
  const contexts = [...saved.contexts.filter((one) => one !== before), named].toSorted((a, b) =>
    a.name < b.name ? -1 : 1,
  );
  const file = await saveContexts(context, { ...saved, contexts });
  write(context, `${place}: saved in ${file}\n`);
  if (saved.current !== name)
    note(context, `To use it: ${programName(context)} context use ${name}, or --context ${name} for one command`);
}

async function use(context: Context, name: string): Promise<void> {
  const { endpoint } = contextNamed(context, name, 'context use');
  const { contexts } = readContexts(context);
  await saveContexts(context, { ...(name === DEFAULT_CONTEXT.name ? {} : { current: name }), contexts });
  write(context, `context ${name} is in use: ${endpoint}\n`);
  noteVariables(context);
}

/** Without this, `context use` seems to have no effect where a variable is set. */
function noteVariables(context: Context): void {
  for (const name of ['LEDGERMQ_ENDPOINT', 'LEDGERMQ_CONTEXT', 'LEDGERMQ_USER', 'LEDGERMQ_CA_FILE']) {
    const value = context.env[name];
    if (value) note(context, `${name} is set to ${value} here and takes precedence`);
  }
}

function list(context: Context, { json }: ShowFlags): void {
  const { current = DEFAULT_CONTEXT.name, contexts } = readContexts(context);
  const all = [DEFAULT_CONTEXT, ...contexts];
  if (json) {
    writeJson(context, { current, contexts: all });
    return;
  }
  const rows = all.map(({ name, endpoint, user = '' }) => [name, name === current ? 'yes' : '', endpoint, user]);
  write(context, formatTable(['name', 'in use', 'endpoint', 'user'], rows));
  noteVariables(context);
}

function show(context: Context, name: string | undefined, { json }: ShowFlags): void {
  const named = contextNamed(context, name ?? readContexts(context).current ?? DEFAULT_CONTEXT.name, 'context show');
  if (json) {
    writeJson(context, named);
    return;
  }
  const rows = [
    ['name', named.name],
    ['endpoint', named.endpoint],
    ['user', named.user ?? '-'],
    ['password file', named.passwordFile ?? '-'],
    ['CA file', named.caFile ?? '-'],
  ] as const;
  write(context, formatFields(rows, NAME_WIDTH));
  if (name === undefined) noteVariables(context);
}

async function remove(context: Context, name: string): Promise<void> {
  if (name === DEFAULT_CONTEXT.name) throw usageError('the context default always exists and cannot be removed');
  const removed = contextNamed(context, name, 'context remove');
  const { current, contexts } = readContexts(context);
  const wasInUse = current === name;
  await saveContexts(context, {
    ...(wasInUse ? {} : { current }),
    contexts: contexts.filter((one) => one.name !== removed.name),
  });
  write(context, `context ${name}: removed\n`);
  if (wasInUse) note(context, `It was in use. Commands go to ${DEFAULT_CONTEXT.endpoint} now.`);
}
