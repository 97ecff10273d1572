import { ADMIN_TIMEOUT_MS, briefBeyond, type GroupOutcome, groupsOf, warnOfMissed } from '../admin/every-group.ts';
import { assertEverywhere, GroupControlAdmin } from '../admin/group-controls.ts';
import type { ClientCore } from '../client-core.ts';

/**
 * Pauses or resumes the workers of a job queue. Its own broker groups must apply that; a missed other one causes a
 * warning.
 * @param call for the warning, like `pause(mails)` @throws LedgerError the error of a broker group of the topic
 */
export async function changePause(
  core: ClientCore,
  topic: string,
  call: string,
  change: (controls: GroupControlAdmin) => Promise<GroupOutcome>,
): Promise<void> {
  const port = groupsOf(core);
  const own = await port.brokerNames(topic);
  const { done, failed } = await change(new GroupControlAdmin(briefBeyond(port, own), ADMIN_TIMEOUT_MS));
  assertEverywhere({ done, failed: failed.filter(({ brokerName }) => own.includes(brokerName)) });
  warnOfMissed(core.warnings, call, failed);
}
