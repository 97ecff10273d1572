import { counted } from '../../base/counted.ts';
import { planSkip, skipAsPlanned } from '../../client/admin/skip-message.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, rethrowAsUsage, usageError } from '../context.ts';
import type { ClientFlags } from '../input/options.ts';
import { write, writeJson } from '../output/output.ts';

export interface SkipFlags extends ClientFlags {
  readonly topic: string;
  readonly brokerGroup?: string;
  readonly queue?: number;
  readonly offset?: number;
  readonly dryRun?: boolean;
  readonly force?: boolean;
}

/** `group skip --offset` */
export async function skipOne(context: Context, group: string, offset: number, flags: SkipFlags): Promise<void> {
  const { topic, queue: queueId, dryRun = false, force = false } = flags;
  if (queueId === undefined) throw usageError('--offset needs --queue: each queue has its own offsets');

  using session = await AdminSession.open(context, flags);
  const { port } = session;
  const [only, other] =
    flags.brokerGroup === undefined ? await port.brokerNames(topic) : [session.broker(flags.brokerGroup).brokerName];
  if (only === undefined || other !== undefined)
    throw usageError(`--offset: ${topic} is not in exactly one broker group; add --broker-group`);

  const message = { group, topic, brokerName: only, queueId, offset };
  const plan = await planSkip(port, message).catch(rethrowAsUsage);
  const repeats = `up to ${counted(plan.mayRepeat, 'later message')}`;
  if (plan.mayRepeat > 0 && !dryRun && !force) {
    const cause = "the queue's consumer cannot skip one message, because it is older than 0.9 or a client of RocketMQ";
    throw usageError(`${cause}. To move the offset, which repeats ${repeats}, add --force`);
  }

  if (!dryRun) await skipAsPlanned(port, plan);
  if (flags.json) return writeJson(context, { ...message, mayRepeat: plan.mayRepeat, dryRun });

  const effect = plan.mayRepeat > 0 ? repeats : 'no other';
  const place = `the message at offset ${offset} of ${topic} ${only}/${queueId}`;
  write(context, `${group} ${dryRun ? 'would skip' : 'skips'} ${place}; this repeats ${effect}\n`);
}
