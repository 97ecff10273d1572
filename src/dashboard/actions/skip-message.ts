import { planSkip, skipAsPlanned } from '../../client/admin/skip-message.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { Actions, ResetResult, SkipPreview } from '../api/actions.ts';
import { actionPort } from '../cluster.ts';
import { changed } from '../refusal.ts';
import type { Sources } from '../sources.ts';

export async function previewSkip(
  { cluster }: Sources,
  message: Actions['previewSkip']['request'],
): Promise<SkipPreview> {
  const { way, mayRepeat } = await planSkip(actionPort(cluster), message).catch(rethrowAsChanged);
  return { hasOwner: way !== 'noOwner', mayRepeat };
}

export async function skipMessage(
  { cluster, lists }: Sources,
  { acceptsRepeats = false, ...message }: Actions['skipMessage']['request'],
): Promise<ResetResult> {
  const port = actionPort(cluster);
  const plan = await planSkip(port, message).catch(rethrowAsChanged);
  if (plan.mayRepeat > 0 && !acceptsRepeats)
    throw changed('Nothing was skipped: the consumer would repeat later messages. Open this dialog again.');

  await skipAsPlanned(port, plan).catch(rethrowAsChanged);
  lists.groups.forget();

  const { brokerName, queueId, offset } = message;
  return { moved: 1, restore: [{ brokerName, queueId, from: offset + 1, to: offset }], kept: [], failed: [] };
}

function rethrowAsChanged(error: unknown): never {
  throw error instanceof LedgerError && error.code === 'FENCED' ? changed(error.detail) : error;
}
