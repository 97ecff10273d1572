/** Everything about the payroll's data that a request could change, as a super user sees it. */
import type { ClientCore } from '../../../src/client/client-core.ts';
import { GROUP_TOPIC_PREFIXES, SHARED_TOPICS } from '../../../src/protocol/names.ts';
import { Op, type RequestOp, type Requests } from '../../../src/protocol/operations.ts';
import { BROKER_NAMES } from './company.ts';
import { canBeLookedUp, PAYROLL_GROUPS, PAYROLL_TOPICS, type Secret } from './payroll.ts';

type Question = { [O in RequestOp]: readonly [O, Requests[O]] }[RequestOp];

/** These change with the time alone. */
const TIMES = new Set(['logTimeMs', 'nextCheckMs']);
/** The room that other topics leave, which changes when their keys come and expire. */
const SHARED_ROOM = 'maxKeys';

/** What belongs to the topics: their messages, schedules, delayed jobs, transactions and retentions. */
export function topicState(admin: ClientCore): Promise<object> {
  return answersTo(admin, [
    ...PAYROLL_TOPICS.flatMap((topic): Question[] => [
      [Op.topicList, { topics: [topic] }],
      [Op.scheduleList, { topic, name: '', after: '' }],
      [Op.delayCount, { topic }],
    ]),
    [Op.transactionList, { producerGroup: '', after: -1, limit: 100 }],
    [Op.retentionList, {}],
  ]);
}

/** What belongs to the consumer groups: which topics they read, and what has become of each message. */
export function groupState(admin: ClientCore, secrets: readonly Secret[]): Promise<object> {
  const groupTopics = GROUP_TOPIC_PREFIXES.flatMap((prefix) => PAYROLL_GROUPS.map((group) => prefix + group));
  return answersTo(admin, [
    [Op.topicList, { topics: [...SHARED_TOPICS, ...groupTopics] }],
    ...PAYROLL_TOPICS.map((topic): Question => [Op.moveStatus, { topic }]),
    ...PAYROLL_GROUPS.flatMap((group): Question[] => [
      [Op.groupLag, { group, topic: '' }],
      [Op.groupControls, { group, after: '' }],
      [Op.deadLetterMarks, { group, from: 0, to: 100 }],
    ]),
    ...secrets.filter(canBeLookedUp).map(({ id, topic }): Question => [Op.jobState, { id, topic, group: topic }]),
  ]);
}

/** The consumer groups that have an offset in one of the topics. Retention and moves wait for them. */
export async function readers(admin: ClientCore): Promise<string[]> {
  const found = await Promise.all(BROKER_NAMES.map((brokerName) => readersAt(admin, brokerName)));
  return [...new Set(found.flat())].sort();
}

async function readersAt(admin: ClientCore, brokerName: string): Promise<string[]> {
  const found: string[] = [];
  for (const { group } of (await admin.askLeader(brokerName, Op.groupList, {})).body.groups) {
    const { queues } = (await admin.askLeader(brokerName, Op.groupLag, { group, topic: '' })).body;
    if (queues.some(({ topic }) => PAYROLL_TOPICS.includes(topic))) found.push(group);
  }
  return found;
}

async function answersTo(admin: ClientCore, questions: readonly Question[]): Promise<object> {
  const answers: Record<string, string> = {};
  for (const brokerName of BROKER_NAMES) {
    for (const [op, request] of questions) {
      answers[`${brokerName} ${op} ${JSON.stringify(request)}`] = await admin.askLeader(brokerName, op, request).then(
        ({ body }) =>
          JSON.stringify(body, (name, value) => (TIMES.has(name) || name === SHARED_ROOM ? undefined : value)),
        (error) => (error.code.endsWith('_NOT_FOUND') ? error.code : Promise.reject(error)),
      );
    }
  }
  return answers;
}
