import { forgetTopic } from '../../../client/admin/backlog-policies.ts';
import { ADMIN_TIMEOUT_MS, askAll, type GroupPort } from '../../../client/admin/every-group.ts';
import { newestRecord } from '../../../client/admin/topic-plan.ts';
import type { QueueNames } from '../../../client/jobs/register-workers.ts';
import { text, word } from '../../../client/options/field.ts';
import { Shape } from '../../../client/options/shape.ts';
import { checkTopicName, checkUserGroupName } from '../../../protocol/names.ts';
import { Op, type ResponseBody } from '../../../protocol/operations.ts';
import { registerQueue } from '../../connection/job-queues.ts';
import { invalid, type Kind, needAll } from '../kind.ts';

type Row = ResponseBody<'jobQueueList'>['queues'][number];

const SHAPE = new Shape<Partial<QueueNames> & { topic: string }>(
  'job queues',
  { topic: text, group: text, consumeFromWhere: word(['first', 'last']) },
  { required: ['topic'], known: { name: 'topic', workers: 'group', from: 'consumeFromWhere' } },
);

async function rowsOf(port: GroupPort, brokerName: string): Promise<Row[]> {
  let rows: Row[] = [];
  for (let from: string | undefined = ''; from !== undefined; ) {
    const { queues, next }: ResponseBody<'jobQueueList'> = (await port.askLeader(brokerName, Op.jobQueueList, { from }, ADMIN_TIMEOUT_MS))
      .body;
    [rows, from] = [rows.concat(queues), next];
  }
  return rows;
}

export const JOB_QUEUES: Kind<QueueNames> = {
  section: 'jobQueues',
  entry: {
    read(value) {
      const { topic, group = topic, ...rest } = SHAPE.read(value);
      checkTopicName(topic);
      checkUserGroupName(group);
      return { topic, group, ...rest };
    },
  },
  nameOf: ({ topic, group }) => `job queue ${topic} of group ${group}`,
  async list({ session }) {
    const port = session.groups();
    const { answers, failed } = await askAll(await port.brokerNames(), (brokerName) => rowsOf(port, brokerName));
    // An older release has no registered queues.
    needAll({ failed: failed.filter(({ error }) => error.code !== 'UNKNOWN_OPERATION') });
    const queues = [
      ...Map.groupBy(
        answers.flatMap(({ body }) => body),
        this.nameOf,
      ).values(),
    ];
    const groups = Map.groupBy(queues, ([row]) => row?.topic);
    const places = Map.groupBy(queues.length === 0 ? [] : await session.topics().describe([]), ({ topic }) => topic);
    return queues.map((rows) => {
      const { topic, group } = rows[0] as Row;
      const isShared = (groups.get(topic)?.length ?? 0) > 1;
      return {
        definition: { topic, group, ...(isShared && { consumeFromWhere: 'first' as const }) },
        isUneven: rows.filter(({ isRegistered }) => isRegistered).length < (places.get(topic)?.length ?? 0),
      };
    });
  },
  // consumeFromWhere concerns only a new group.
  differences: () => [],
  async put(names, _existing, { session, defines }) {
    const { topic } = names;
    const describe = () => session.topics().describe([topic]);
    if (!defines(`topic ${topic}`) && (await describe()).length === 0)
      throw invalid(`neither the file nor the cluster has the topic ${topic}`);
    return async () => void needAll(await registerQueue(session, names, newestRecord(topic, await describe()).placement));
  },
  remove({ definition: { topic, group } }, { session, isForced }) {
    if (!isForced) throw invalid('the group would forget which jobs it has finished, and lose its backlog; add --force');
    return async () => void (await forgetTopic(session.groups(), group, topic));
  },
};
