import { readFileSync } from 'node:fs';

/**
 * A member at the first level of a formatted class or interface: its comment, its modifiers, its name and the text
 * after the name.
 */
const MEMBER = /^(?: {2}\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\n)? {2}((?:\w+ )*)(\w+)(?=([?:<(][\s\S]*| =[\s\S]*))/gm;

/** Generated from the comments that editors show for the public types. */
export function apiReference(): string {
  const blocks = [
    '# API of the client',
    'Generated from the comments in the source by `npm run reference`; do not edit. Your editor shows the types. [Options](client-options.md) have a page of their own.',
    '## Job queue',
    'The result of `client.jobs(topic, options?)`.',
    table('client/jobs/job-queue.ts', 'JobQueue'),
    '## Results',
    '`add()` also takes these options:',
    table('client/results/result-options.ts', 'ResultOptions'),
    '`result()`, `outcome()` and `idle()` take these:',
    table('client/results/types.ts', 'WaitOptions'),
    'A `JobFailedError` has the code `JOB_FAILED`, and these fields:',
    table('client/results/job-failed-error.ts', 'JobFailedError'),
    '## Listed job',
    '`list(query)` takes these fields, and returns `jobs`, `next` and `failed`:',
    table('client/admin/job-list-types.ts', 'JobQuery'),
    'Each of `jobs` has these fields:',
    table('client/admin/job-list-types.ts', 'ListedJob'),
    '`waitsFor` has these fields, also in the result of `state()`:',
    table('client/results/job-state.ts', 'JobWait'),
    '## Removal of many jobs',
    '`removeAll(options)` takes `tag`, `key`, `orderingKey` and `error` as a list does, and these fields:',
    table('client/admin/job-list-types.ts', 'RemoveAllOptions'),
    'It returns:',
    table('client/admin/job-list-types.ts', 'RemovedJobs'),
    '## Received message',
    table('client/messages/message.ts', 'ReceivedMessage'),
    'A job, which comes from `work()` or `popConsumer()`, also has these members:',
    table('client/pop/popped-message.ts', 'PoppedMessage'),
    '## Handler context',
    'The second argument of a handler.',
    table('client/types.ts', 'ConsumeContext'),
    '## Producer',
    'The result of `client.producer(options?)`.',
    table('client/producing/producer.ts', 'Producer'),
    '## Pull consumer',
    'The result of `client.pullConsumer()`.',
    table('client/consuming/pull-consumer.ts', 'PullConsumer'),
    '`pull()` takes these options:',
    table('client/types.ts', 'PullOptions'),
    'It resolves with:',
    table('client/types.ts', 'PullResult'),
    '`range()` resolves with:',
    table('client/types.ts', 'QueueRange'),
    '## Admin methods',
    'The methods of `client.admin()`. Some resolve even if broker groups refuse or do not answer, and name those in `failed`: the methods for backlogs, drops, retentions, quotas, users and resets, and the lists. **Check that `failed` is empty.** Each such call also logs a warning with the broker groups that it missed, and is safe to repeat.',
    table('client/admin/admin.ts', 'Admin'),
    '## startBroker',
    '`startBroker(settings)` from `ledgermq/server` takes the [settings of a broker](config.md), and resolves with:',
    table('server/process/start-broker.ts', 'RunningBroker'),
    '## startTestBroker',
    '`startTestBroker(options)` from `ledgermq/testing` takes these options:',
    table('testing.ts', 'TestBrokerOptions'),
    'It resolves with the running broker:',
    table('testing.ts', 'TestBroker'),
    '## testJob',
    '`testJob(handler, job, options)` from `ledgermq/testing` takes the handler and the options of `work()`, and a job with these fields:',
    table('testing/test-job-types.ts', 'TestJob'),
    'It resolves with the end of the attempt:',
    table('testing/test-job-types.ts', 'TestedAttempt'),
  ];
  return `${blocks.join('\n\n')}\n`;
}

function table(file: string, type: string): string {
  const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
  const body = new RegExp(`^export (?:class|interface) ${type}\\b.*?^}`, 'ms').exec(source)?.[0];
  if (body === undefined) throw new Error(`src/${file} does not export ${type}`);
  const rows = ['| name | meaning |', '| --- | --- |'];
  for (const [, comment = '', modifiers = '', name, rest = ''] of body.matchAll(MEMBER)) {
    if (comment.includes('@internal') || /set|static|private|protected/.test(modifiers)) continue;
    if (name === 'constructor') continue;
    // Overloads share the comment of the first one.
    if (comment === '' && rows.at(-1)?.startsWith(`| \`${name}(`) === true) continue;
    rows.push(`| \`${name}${modifiers.includes('get') ? '' : parameters(rest)}\` | ${prose(comment)} |`);
  }
  return rows.join('\n');
}

/** The parameter names of the function that `text` declares, as in `(group, options?)`; empty for a field. */
function parameters(text: string): string {
  const list = /^(?:<[^(]*>| = (?:async )?)?\((.*?)\):/s.exec(text)?.[1];
  if (list === undefined) return '';
  const declarations = list.replace(/\{[^}]*\}|<[^>]*>/g, '').split(',');
  const names = declarations.flatMap((each) => /\w+/.exec(each)?.[0].concat(/[?=]/.test(each) ? '?' : '') ?? []);
  return `(${names.join(', ')})`;
}

function prose(comment: string): string {
  return comment
    .replace(/\n +\*?/g, '')
    .replace(/ @param (\w+)/g, '<br>`$1`:')
    .replace(/ @returns/g, '<br>Returns')
    .replace(/ @throws(?: LedgerError)?/g, '<br>Throws')
    .replaceAll('|', '\\|')
    .trim()
    .replace(/^<br>/, '');
}
