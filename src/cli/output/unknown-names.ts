import type { Command } from 'commander';
import { nearestName } from '../../base/nearest.ts';
import type { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, usageError } from '../context.ts';
import type { ClientFlags } from '../input/options.ts';
import { noteFailure } from './failure.ts';
import { note } from './output.ts';

/** Advice must not make a command wait long for a broker group without a leader. */
const TIMEOUT_MS = 2_000;

export type NameKind = 'topic' | 'consumer group';

/**
 * The names at all broker groups, or at the first one that has the wanted name: an outage of another must not delay the
 * command then.
 * @throws LedgerError if a broker group does not answer before that
 */
function namesOf(session: AdminSession, kind: NameKind, wanted: string): Promise<string[]> {
  const port = session.port.within(TIMEOUT_MS);
  const found = Promise.withResolvers<string[]>();
  const lists = session.brokers.map(async ({ brokerName }) => {
    const names =
      kind === 'topic'
        ? (await port.ask(brokerName, Op.topicList, { topics: [] })).topics.map(({ topic }) => topic)
        : (await port.ask(brokerName, Op.groupList, {})).groups.map(({ group }) => group);
    if (names.includes(wanted)) found.resolve(names);
    return names;
  });
  return Promise.race([found.promise, Promise.all(lists).then((all) => all.flat())]);
}

/**
 * Never rejects: a command must not fail because of its advice.
 * @returns null if the name exists or that is not known; else the name that was probably meant, if there is one
 */
async function lookUp(
  context: Context,
  flags: ClientFlags,
  kind: NameKind,
  name: string,
): Promise<{ meant: string | null } | null> {
  try {
    using session = await AdminSession.open(context, flags);
    const names = await namesOf(session, kind, name);
    return names.includes(name) ? null : { meant: nearestName(name, names) };
  } catch {
    return null;
  }
}

/** For a command whose result is empty for a name that does not exist. It fails if a similar name does. */
export async function warnIfUnknown(context: Context, flags: ClientFlags, kind: NameKind, name: string): Promise<void> {
  const unknown = await lookUp(context, flags, kind, name);
  if (unknown === null) return;
  if (unknown.meant === null) note(context, `warning: there is no ${kind} ${name}`);
  else noteFailure(context, `there is no ${kind} ${name}; did you mean ${unknown.meant}?`);
}

/** For a command that may name a topic or group before it exists, and changes nothing for a wrong name. */
export async function warnIfMistyped(
  context: Context,
  flags: ClientFlags,
  kind: NameKind,
  name: string,
): Promise<void> {
  const meant = (await lookUp(context, flags, kind, name))?.meant ?? null;
  if (meant !== null) note(context, `warning: there is no ${kind} ${name} so far; did you mean ${meant}?`);
}

/**
 * For a setting that may name a topic or group before it exists. With a wrong name, the right one would lack it.
 * @param reserved a similar name that brokers do not list
 * @throws CommandError (usage) if only a similar name exists
 */
export async function refuseMistyped(
  context: Context,
  flags: ClientFlags,
  kind: NameKind,
  name: string,
  reserved: string | null = null,
): Promise<void> {
  const unknown = await lookUp(context, flags, kind, name);
  const meant = unknown === null ? null : (unknown.meant ?? reserved);
  if (meant !== null)
    throw usageError(
      `there is no ${kind} ${name}; did you mean ${meant}? If it is a new one, create it first, or use "definitions apply"`,
    );
}

/** The value of the command's argument or option of this name. */
function given(command: Command, field: 'topic' | 'group'): unknown {
  const at = command.registeredArguments.findIndex((argument) => argument.name() === field);
  return command.processedArgs[at] ?? command.getOptionValue('toTopic') ?? command.getOptionValue(field);
}

/**
 * Whether the command names a group, and has an option --topic that was left out. It then looks for a topic of the
 * group's name.
 */
export function takesGroupAsTopic(command: Command): boolean {
  const hasOption = command.options.some(({ long }) => long === '--topic');
  return hasOption && given(command, 'topic') === undefined && given(command, 'group') !== undefined;
}

/** Suggests a name after a command has failed because its argument or option `topic` or `group` does not exist. */
export async function suggestName(context: Context, command: Command, error: LedgerError): Promise<void> {
  const flags = command.opts<ClientFlags>();
  const isTopic = error.code === 'TOPIC_NOT_FOUND';
  const name = given(command, isTopic && !takesGroupAsTopic(command) ? 'topic' : 'group');
  if (typeof name !== 'string') return;
  const meant = (await lookUp(context, flags, isTopic ? 'topic' : 'consumer group', name))?.meant ?? null;
  if (meant !== null) note(context, `did you mean ${meant}?`);
}
