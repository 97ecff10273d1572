import type { Command, CommanderError } from 'commander';
import { isLoopback } from '../../base/host-port.ts';
import { nearestName } from '../../base/nearest.ts';
import { withLoginRemedy } from '../../client/connections/missing-login.ts';
import { rocketmqAdvice } from '../../config/rocketmq-names.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { isSharedTopic } from '../../protocol/names.ts';
import { type Context, NoBrokerError, programName } from '../context.ts';
import { adviseIfLeaderless } from './leaderless-group.ts';
import { note } from './output.ts';

const ADMIN_PORT_OFFSET = 2;

/** An error of several attempts says only how many failed, so the reason of the last one is added. */
export function describeFailure(error: Error): string {
  const last = error instanceof LedgerError ? error.causes.at(-1) : undefined;
  return last === undefined || error.message.includes(last.detail)
    ? error.message
    : `${error.message}; last error: ${last.message}`;
}

/** Prints an error with its remedy. @param command the command that has failed; null: none has started */
export async function explain(context: Context, error: unknown, command: Command | null): Promise<void> {
  const program = programName(context);
  const code = error instanceof LedgerError ? error.code : null;
  // The client's remedy names its options, which the command line does not have.
  const login = `set the variables LEDGERMQ_USER and LEDGERMQ_PASSWORD_FILE, or save the login with \`${program} context set NAME --endpoint URL --user USER --password-file FILE\` and add --context NAME`;
  note(context, `ledgermq: ${withLoginRemedy(describeFailure(error as Error), login)}`);
  adviseIfLeaderless(context, error as Error);
  if (error instanceof NoBrokerError && error.mistakes.length === 0) explainSilence(context, error.endpoints);
  if (code !== 'TOPIC_NOT_FOUND' && code !== 'GROUP_NOT_FOUND') return;

  const shared = code === 'TOPIC_NOT_FOUND' ? command?.args.find(isSharedTopic) : undefined;
  if (shared !== undefined) {
    const cause = 'the brokers have not needed this topic yet, or you may not see it. It has messages of all topics';
    note(context, `${cause}, so \`${program} message export\` needs 'Sub Topic:${shared}', which no wildcard gives`);
    return;
  }

  const { suggestName, takesGroupAsTopic } = await import('./unknown-names.ts');
  if (command !== null) await suggestName(context, command, error as LedgerError);
  if (code === 'GROUP_NOT_FOUND') note(context, `\`${program} group list\` shows the consumer groups`);
  else if (command !== null && takesGroupAsTopic(command))
    note(
      context,
      `if the group's topic has another name, add --topic; \`${program} group list\` shows the consumer groups`,
    );
  else note(context, `\`${program} topic list\` shows the topics, \`${program} topic create TOPIC\` creates one`);
}

/** A replica that runs may not listen for clients yet. From here that looks the same as no replica at all. */
function explainSilence(context: Context, endpoints: readonly string[]): void {
  const urls = endpoints.flatMap((endpoint) => URL.parse(endpoint) ?? []);
  const [first] = urls;
  const admin =
    first === undefined || first.port === ''
      ? 'HOST:7462'
      : `${first.hostname}:${Number(first.port) + ADMIN_PORT_OFFSET}`;
  note(
    context,
    `if a replica runs there, it belongs to a standby, or it is not ready: a new broker group serves clients only when all its replicas have started. http://${admin}/readyz?verbose shows what it waits for`,
  );
  if (!urls.every(({ hostname }) => isLoopback(hostname.replace(/^\[|\]$/g, '')))) return;
  note(
    context,
    `if none runs, \`${programName(context)} dev\` starts a local cluster; for another cluster, give its address with --endpoint or LEDGERMQ_ENDPOINT`,
  );
}

/** Whether the options of this command are the settings of a broker. */
export const takesSettings = (command: Command): boolean => command.options.some(({ long }) => long === '--replica-id');

/**
 * Suggests an option where commander has found none: it knows only typing errors, not another unit as in
 * --retention-days.
 */
export function suggestOption(context: Context, error: CommanderError, command: Command): void {
  const [, typed] = /^error: unknown option '(--[^'=]+)[^']*'$/.exec(error.message) ?? [];
  if (typed === undefined) return;

  const replacement = takesSettings(command) ? rocketmqAdvice(typed) : null;
  if (replacement !== null) {
    note(context, `there is no such setting${replacement}`);
    return;
  }

  const options = command.options.flatMap(({ long, hidden }) => (long === undefined || hidden ? [] : [long]));
  const meant = nearestName(typed, options);
  if (meant !== null) note(context, `(Did you mean ${meant}?)`);
}
