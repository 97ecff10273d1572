import { leaderlessGroupIn } from '../../client/connections/unreachable-error.ts';
import { type Context, programName } from '../context.ts';
import { note } from './output.ts';

/** A command may meet the same broker group several times. */
const advised = new WeakMap<Context, Set<string>>();

/** Prints the remedy if the error says that a broker group has no leader. */
export function adviseIfLeaderless(context: Context, { message }: { readonly message: string }): void {
  const brokerName = leaderlessGroupIn(message);
  if (brokerName !== undefined) adviseLeaderless(context, brokerName);
}

export function adviseLeaderless(context: Context, brokerName: string): void {
  const names = advised.get(context) ?? new Set();
  if (names.has(brokerName)) return;
  advised.set(context, names.add(brokerName));

  const removal = `\`${programName(context)} cluster remove ${brokerName} --force\``;
  note(
    context,
    `broker group ${brokerName} has no leader: start its replicas and repeat the command. If all of them are lost for good, and other broker groups remain, ${removal} gives up its messages`,
  );
}
