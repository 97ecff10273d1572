import { Argument, type Command } from 'commander';
import { backlogPolicies, clearDrops, drops, setBacklogPolicy } from '../../client/admin/backlog-policies.ts';
import { ALL_TOPICS, type BacklogPolicy, isOfTopic } from '../../protocol/operations/backlogs.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, rethrowAsUsage } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { endWith, failedGroups, listed } from '../output/failed-groups.ts';
import { formatTable, write, writeJson } from '../output/output.ts';
import { refuseMistyped, warnIfMistyped } from '../output/unknown-names.ts';

type Choice = BacklogPolicy | 'default';

interface PolicyFlags extends ClientFlags {
  readonly topic?: string;
}
interface DropFlags extends ClientFlags {
  readonly clear?: string;
}

export function registerBacklog(retention: Command, context: Context): void {
  const sub = (name: string, text: string): Command => withClientFlags(retention.command(name).description(text));
  const meaning =
    'keep: without room, sends are refused; drop: age and full disks delete them; default: removes an earlier choice';
  sub('backlog', 'Shows or sets what retention does with messages that a consumer group has not finished.')
    .addArgument(new Argument('[policy]', meaning).choices(['keep', 'drop', 'default']))
    .option('--topic <topic>', 'only this topic (default: all topics without a policy of their own)')
    .action((policy: Choice | undefined, flags: PolicyFlags) =>
      policy === undefined ? show(context, flags) : set(context, policy, flags),
    );
  sub(
    'drops',
    'Lists the messages that retention has deleted before a consumer group had finished them, before their longer retention ended (%RETENTION%), or before their topic had a reader (%UNREAD%).',
  )
    .option('--clear <group>', 'remove the records of this consumer group, which ends their alert and their finding')
    .action((flags: DropFlags) =>
      flags.clear === undefined ? listDrops(context, flags) : clear(context, flags.clear, flags),
    );
}

async function set(context: Context, policy: Choice, flags: PolicyFlags): Promise<void> {
  const { topic = ALL_TOPICS } = flags;
  using session = await AdminSession.open(context, flags);
  // `default` removes the policy of a topic, which may be deleted.
  if (topic !== ALL_TOPICS && policy !== 'default') await refuseMistyped(context, flags, 'topic', topic);
  const { done, failed } = await setBacklogPolicy(session.port, topic, policy).catch(rethrowAsUsage);
  if (flags.json) writeJson(context, { topic, policy, done, failed: failedGroups(failed) });
  else write(context, `backlog of ${topic === ALL_TOPICS ? 'all topics' : topic}: ${policy} at ${listed(done)}\n`);
  endWith(context, failed);
}

async function show(context: Context, flags: PolicyFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const { brokerGroups, failed } = await backlogPolicies(session.port);
  const rows = brokerGroups.flatMap(({ brokerName, general = 'drop', policies }) => {
    const own = new Map(policies.map(({ topic, policy }) => [topic, policy]));
    const topics = flags.topic === undefined ? new Set([ALL_TOPICS, ...own.keys()]) : [flags.topic];
    return [...topics].map((topic) => ({ topic, brokerName, policy: own.get(topic) ?? general }));
  });
  const cells = rows.map(({ topic, brokerName, policy }) => [topic, brokerName, policy]);
  if (flags.json) writeJson(context, { policies: rows, failed: failedGroups(failed) });
  else write(context, formatTable(['topic', 'group', 'backlog'], cells));
  endWith(context, failed);
}

async function listDrops(context: Context, flags: ClientFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const found = await drops(session.port);
  const cells = found.drops.map((one) => [
    one.group,
    one.topic,
    one.brokerName,
    one.messages,
    new Date(one.logTimeMs).toISOString(),
    one.cause,
  ]);
  if (flags.json) writeJson(context, { drops: found.drops, failed: failedGroups(found.failed) });
  else write(context, formatTable(['consumer group', 'topic', 'group', 'messages', 'last drop', 'cause'], cells));
  endWith(context, found.failed);
}

async function clear(context: Context, group: string, flags: ClientFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const { done, failed } = await clearDrops(session.port, group);
  if (!isOfTopic(group)) await warnIfMistyped(context, flags, 'consumer group', group);
  if (flags.json) writeJson(context, { group, done, failed: failedGroups(failed) });
  else write(context, `drops of ${group}: cleared at ${listed(done)}\n`);
  endWith(context, failed);
}
