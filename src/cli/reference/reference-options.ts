import { SCHEDULE, SCHEDULED_MESSAGE } from '../../client/admin/schedule-definition.ts';
import { DEFAULT_TOPIC_QUEUES } from '../../client/admin/topics/topic-plan.ts';
import { ADD_FIELDS, JOB_QUEUE_OPTIONS, WORK_DEFAULTS } from '../../client/jobs/job-options.ts';
import { CREATE_OPTIONS } from '../../client/jobs/queue-creation.ts';
import { CLIENT_OPTIONS } from '../../client/options/client-fields.ts';
import { CONSUMER_OPTIONS } from '../../client/options/consumer-fields.ts';
import { asGiven, type Field } from '../../client/options/field.ts';
import { PRODUCER_OPTIONS } from '../../client/options/producer-fields.ts';
import { CLIENT_DEFAULTS, CONSUMER_DEFAULTS, PRODUCER_DEFAULTS } from '../../client/options.ts';
import { POP_CONSUMER_DEFAULTS, POP_CONSUMER_OPTIONS } from '../../client/pop/pop-settings.ts';
import { MESSAGE } from '../../client/producing/message-checks.ts';
import { REQUEST_DEFAULTS, REQUEST_OPTIONS } from '../../client/replies/requests.ts';
import { DATABASE_PRODUCER_OPTIONS } from '../../client/transactions/database-producer.ts';
import { TRANSACTION_PRODUCER_OPTIONS } from '../../client/transactions/transaction-producer.ts';
import { MAX_POP_MESSAGES } from '../../protocol/operations/pops.ts';

interface Section {
  readonly title: string;
  readonly text?: string;
  readonly fields: Readonly<Record<string, Field>>;
  readonly defaults: Readonly<Record<string, unknown>>;
  /** Follows a default that depends on other options. */
  readonly notes?: Readonly<Record<string, string>>;
}

const START_NOTE =
  '`first`; required for [a new group in an old topic](../guide/consumers.md#where-a-new-group-begins)';

const WORK_NOTES = Object.fromEntries(
  Object.entries(WORK_DEFAULTS).map(([name, value]) => [name, `; \`${value}\` for \`work()\``]),
);

const SECTIONS: readonly Section[] = [
  { title: 'new LedgerClient(options)', fields: CLIENT_OPTIONS.fields, defaults: CLIENT_DEFAULTS },
  {
    title: 'client.jobs(topic, options)',
    fields: { ...JOB_QUEUE_OPTIONS.fields, producer: asGiven('options of `client.producer()`') },
    defaults: {},
    notes: { group: "the topic's name", consumeFromWhere: '`first`; required for a second group of workers' },
  },
  { title: 'jobs.create(options)', fields: CREATE_OPTIONS.fields, defaults: { queues: DEFAULT_TOPIC_QUEUES } },
  {
    title: 'jobs.add(body, options)',
    text: 'It also takes the [fields of a message](#producersendmessage), except for `topic` and `body`.',
    fields: ADD_FIELDS,
    defaults: { replace: false, afterFailures: 'deadLetter' },
    notes: { keepResult: 'as in `client.jobs()`' },
  },
  { title: 'client.producer(options)', fields: PRODUCER_OPTIONS.fields, defaults: PRODUCER_DEFAULTS },
  { title: 'producer.send(message)', fields: MESSAGE.fields, defaults: {} },
  { title: 'producer.request(message, options)', fields: REQUEST_OPTIONS.fields, defaults: REQUEST_DEFAULTS },
  {
    title: 'client.transactionProducer(options)',
    fields: TRANSACTION_PRODUCER_OPTIONS.fields,
    defaults: PRODUCER_DEFAULTS,
  },
  { title: 'client.databaseProducer(options)', fields: DATABASE_PRODUCER_OPTIONS.fields, defaults: PRODUCER_DEFAULTS },
  {
    title: 'client.consumer(options)',
    fields: CONSUMER_OPTIONS.fields,
    defaults: CONSUMER_DEFAULTS,
    notes: {
      maxAttempts: '`17`; no limit with `ordered` or broadcasting',
      consumeFromWhere: `${START_NOTE}, and with an \`offsetStore\`; otherwise \`last\` with broadcasting`,
      retryBackoffBaseMs: "[RocketMQ's delays](../guide/retries.md)",
    },
  },
  {
    title: 'client.popConsumer(options)',
    text: '`work()` of a job queue takes the same options, except for group, topics, `consumeFromWhere` and its handler. The last column names its other defaults.',
    fields: POP_CONSUMER_OPTIONS.fields,
    defaults: POP_CONSUMER_DEFAULTS,
    notes: {
      consumeFromWhere: START_NOTE,
      maxAttempts: '; no limit with an order',
      maxMessages: `; \`${MAX_POP_MESSAGES}\` with a handler, unless \`ordered\` is true`,
      ...WORK_NOTES,
    },
  },
  {
    title: 'admin.setSchedule(name, definition)',
    fields: SCHEDULE.fields,
    defaults: { timeZone: 'UTC', missed: 'once' },
  },
  { title: 'The message of a schedule', fields: SCHEDULED_MESSAGE.fields, defaults: {} },
];

/** Generated from the declarations that the client validates its options with. */
export function optionsReference(): string {
  const lines = [
    '# Options of the client',
    '',
    'Generated from `src/client/options/` by `npm run reference`; do not edit. The type of each option has a description, which your editor shows.',
    '',
    'Any other field or value is rejected with `BAD_REQUEST`. The error names the field, the value and the allowed values.',
    '',
  ];
  for (const { title, text, fields, defaults, notes } of SECTIONS) {
    const rows = Object.entries(fields).map(([name, { allowed }]) => {
      const value = defaults[name];
      return `| \`${name}\` | ${allowed.replaceAll('|', '\\|')} | ${value === undefined || value === '' ? '' : `\`${String(value)}\``}${notes?.[name] ?? ''} |`;
    });
    lines.push(
      `## ${title}`,
      '',
      ...(text === undefined ? [] : [text, '']),
      '| field | allowed | default |',
      '| --- | --- | --- |',
      ...rows,
      '',
    );
  }
  return lines.join('\n');
}
