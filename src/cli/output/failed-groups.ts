import type { FailedGroup } from '../../client/admin/every-group.ts';
import { type Context, Exit } from '../context.ts';
import { adviseIfLeaderless } from './leaderless-group.ts';
import { note } from './output.ts';

/** Failed groups in the format of `--json`. */
export function failedGroups(failed: readonly FailedGroup[]): object[] {
  return failed.map(({ brokerName, error }) => ({ brokerName, error: error.code, detail: error.detail }));
}

/** Returns the field `failed` only if a group has failed. */
export function failedField(failed: readonly FailedGroup[]): { failed?: object[] } {
  return failed.length === 0 ? {} : { failed: failedGroups(failed) };
}

/** Prints each failed broker group, and sets the exit code if there is one. */
export function endWith(context: Context, failed: readonly FailedGroup[]): void {
  for (const { brokerName, error } of failed) note(context, `broker group ${brokerName}: ${error.message}`);
  for (const { error } of failed) adviseIfLeaderless(context, error);
  if (failed.length > 0) context.exit = Exit.failed;
}

/** Lists the successful broker groups for people. */
export function listed(brokerNames: readonly string[]): string {
  return brokerNames.length === 0 ? 'no broker group' : brokerNames.join(', ');
}
