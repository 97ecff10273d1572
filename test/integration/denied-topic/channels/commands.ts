/** The command line. */
import type { Command } from 'commander';
import { Exit } from '../../../../src/cli/context.ts';
import { COMMANDS, createProgram } from '../../../../src/cli/program.ts';
import { STATES_WITH_LISTS } from '../../../../src/client/admin/listed-texts.ts';
import { JOURNAL_EVENTS } from '../../../../src/protocol/operations/job-events.ts';
import { formatTransactionId } from '../../../../src/protocol/transaction-id.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { SALES } from '../company.ts';
import { JOBS, SCHEDULE } from '../payroll.ts';
import { type Channel, changes, consumes, reads } from '../sweep.ts';
import type { Target } from '../targets.ts';

const nothing = () => '';
const topic = (t: Target) => t.topic;
const group = (t: Target) => t.group;
const both = (t: Target) => `${t.group} --topic ${t.topic}`;
const job = (t: Target) => `${t.id} --topic ${t.topic} --group ${t.group}`;
const letters = (t: Target) => `${t.group} --all`;
const schedule = (t: Target) => `${SCHEDULE} --topic ${t.topic}`;
const transaction = (t: Target) =>
  formatTransactionId({ messageId: t.id, transaction: t.transaction, brokerName: 'a' });

const READS = {
  'cluster status': reads(nothing),
  'cluster check': reads(nothing),
  'raft status': reads(nothing),
  'archive status': reads(nothing),
  'quota list': reads(nothing),
  'definitions export': reads(nothing, () => '--only schedules'),
  'retention list': reads(nothing),
  'retention drops': reads(nothing),
  'delay list': reads(nothing),
  'schedule list': reads(nothing),
  'schedule show': reads(schedule),
  'topic list': reads(nothing),
  'topic describe': reads(topic),
  'topic activity': reads(topic),
  'group list': reads(nothing),
  'group describe': reads(group),
  'group explain': reads(group),
  'group controls': reads(group),
  'group lag': reads(group),
  'group keys': reads(both),
  'group jobs': reads(...STATES_WITH_LISTS.map((state) => (t: Target) => `${both(t)} --state ${state}`)),
  'group times': reads(both),
  'group events': reads((t) => `${both(t)} --json --limit 1000 --types ${JOURNAL_EVENTS.join()}`, both),
  'transaction list': reads(nothing, () => '--discarded'),
  'transaction show': reads(transaction),
  'message get': reads(
    (t) => t.id,
    (t) => `--topic ${t.topic} --broker-group ${t.brokerName} --queue ${t.queueId} --offset ${t.offset}`,
  ),
  'message query': reads((t) => `--key ${t.key}`),
  'message dedup-key': reads((t) => `${t.key} --topic ${t.topic}`),
  'message list': reads(topic),
  'message status': reads((t) => `${t.id} --topic ${t.topic}`),
  'message history': reads(job, (t) => t.id),
  'message export': reads(topic),
  'dlq list': reads(group),
  'dlq show': reads((t) => `${t.group} a:0`),
  consume: consumes((t) => `${t.topic} --group ${t.group} --from first --timeout 0.2`),
};

const CHANGES = {
  send: changes((t) => `${t.topic} --body text`),
  'message import': changes((t) => `${t.topic} -`),
  'message cancel': changes((t) => `${t.id} --topic ${t.topic}`),
  'message remove': changes((t) => `${job(t)} --force`),
  'message run': changes(job),
  'message rerun': changes(job),
  'dlq retry': changes(letters),
  'dlq replay': changes((t) => `${letters(t)} --to-topic ${SALES}`),
  'dlq remove': changes(letters),
  'dlq purge': changes(group),
  'transaction commit': changes(transaction),
  'transaction rollback': changes(transaction),
  'schedule set': changes((t) => `${schedule(t)} --every 30d`),
  'schedule pause': changes(schedule),
  'schedule resume': changes(schedule),
  'schedule run': changes(schedule),
  'schedule remove': changes(schedule),
  'group retry': changes(both),
  'group remove-jobs': changes((t) => `${both(t)} --all`),
  'group reset-offset': changes((t) => `${both(t)} --to first`),
  'group skip': changes(both),
  'group forget': changes(both, (t) => `${JOBS} --topic ${t.topic}`),
  'group delete': changes((t) => `${t.group} --with-dead-letters`),
  'group set': changes((t) => `${t.group} --max-attempts 1`),
  'group pause': changes(group),
  'group resume': changes(group),
  'group limit': changes((t) => `${both(t)} --concurrency 100`),
  'group fair': changes(both),
  'group end-wait': changes(group),
  'topic create': changes(topic),
  'topic update': changes((t) => `${t.topic} --queues 2`),
  'topic move': changes((t) => `${t.topic} --to b`),
  'topic merge': changes(topic),
  'topic delete': changes(topic),
};

const below = (command: string, names: string): string[] => names.split(' ').map((name) => `${command} ${name}`);

/** The other commands, by the reason why they need no probe. */
const UNTRIED = {
  'has no login: it runs brokers, or reads their files or their archive': [
    'dev',
    'demo',
    'broker',
    'raft recover',
    ...below('log', 'inspect salvage'),
    ...below('standby', 'status promote rejoin replay'),
    ...below('archive', 'verify copy prune restore replay'),
  ],
  'asks no broker about data': ['completion', ...below('context', 'set use list show remove')],
  'needs a super user, or Update on the cluster': [
    'verify',
    'archive sync',
    ...below('user', 'create list update delete explain'),
    ...below('cluster', 'drain remove upgrade balance resume'),
    ...below('raft', 'add remove transfer'),
    ...below('retention', 'set remove backlog'),
    ...below('quota', 'set remove'),
  ],
  'sends the requests of other commands': [
    ...below('bench', 'report produce consume e2e'),
    ...below('definitions', 'diff apply'),
  ],
  'serves the pages of the dashboard': ['dashboard'],
};

function namesBelow(command: Command): string[] {
  return command.commands.flatMap((child) =>
    child.commands.length === 0 ? [child.name()] : namesBelow(child).map((name) => `${child.name()} ${name}`),
  );
}

const context = { env: {}, stdout: process.stdout, stderr: process.stderr, stdin: process.stdin, exit: Exit.done };
const NAMES = namesBelow(await createProgram(context, Object.keys(COMMANDS)));

const reasons = Object.entries(UNTRIED).flatMap(([reason, names]) => names.map((name) => [name, reason]));

export const commands: Channel = {
  requestNames: NAMES,
  probes: { ...Object.fromEntries(reasons), ...READS, ...CHANGES },
  revealing: [
    ...['get', 'query', 'dedup-key', 'list', 'status', 'history', 'export'].map((name) => `message ${name}`),
    ...['schedule', 'transaction', 'dlq'].flatMap((noun) => [`${noun} list`, `${noun} show`]),
    'definitions export',
    'group events',
    'group jobs',
    'group keys',
    'group times',
    'consume',
  ],

  async connect(company, user) {
    // Each running `consume` listens for signals.
    process.setMaxListeners(100);
    const env = {
      LEDGERMQ_ENDPOINT: company.cluster.local.endpoints.join(),
      LEDGERMQ_USER: user,
      LEDGERMQ_PASSWORD_FILE: company.passwordFile,
    };
    const ask = async (name: string, request: string): Promise<string> => {
      const words = `${name} ${request} --json`.split(/ +/);
      const { exit, stdout, stderr } = await cli(words, env, '{"body":"text"}\n');
      if (exit === Exit.unreachable || /unknown option|required option|too many arguments/.test(stderr))
        throw new Error(`${words.join(' ')}: ${stderr}`);
      return stderr + stdout;
    };
    return { ask, close: async () => '' };
  },
};
