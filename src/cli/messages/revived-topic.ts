import { queueKey, type TopicState } from '../../broker/admin/topics/state/topics.ts';
import { assertApplied } from '../../client/admin/topics/topic-admin.ts';
import { planCreate } from '../../client/admin/topics/topic-plan.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { checkNewTopicName } from '../../protocol/names.ts';
import type { TopicShare } from '../../protocol/operations/routes.ts';
import { shiftOf } from '../../protocol/operations/topics.ts';
import { Op } from '../../protocol/operations.ts';
import { Perm } from '../../protocol/perm.ts';
import { prioritiesField } from '../../protocol/priorities.ts';
import type { AdminSession } from '../connection/admin-session.ts';
import { type Context, usageError } from '../context.ts';
import { note } from '../output/output.ts';
import type { Imported } from './importer.ts';
import type { SelectedMessages } from './topic-selection.ts';

/** Gives a new topic the definition and the consumer groups that a topic had at the end of a selection. */
export class RevivedTopic {
  readonly #session: AdminSession;
  readonly #name: string;
  readonly #logs: SelectedMessages['logs'];

  constructor(session: AdminSession, name: string, { logs }: SelectedMessages) {
    this.#session = session;
    this.#name = name;
    this.#logs = logs;
  }

  /**
   * Creates the topic without the permission to read, so that running consumers wait until open(). An empty topic of
   * that name is used as it is: an interrupted run may have left it.
   * @param needsSameQueues refuse a cluster that lacks one of the topic's broker groups
   */
  async create(needsSameQueues: boolean): Promise<void> {
    checkNewTopicName(this.#name);
    const { messageType, replication, priorities, placement: old } = await this.#definition();
    const topics = this.#session.topics();
    const described = await topics.describe([this.#name]);
    if (described.some((topic) => topic.queues.some(({ maxOffset }) => maxOffset > shiftOf(topic))))
      throw new LedgerError(
        'TOPIC_EXISTS',
        `${this.#name} exists and has messages; choose another name with --into, or leave out --create`,
      );
    const brokerNames = this.#session.brokers.map(({ brokerName }) => brokerName);
    const missing = old.find(({ brokerName }) => !brokerNames.includes(brokerName));
    if (missing !== undefined && needsSameQueues)
      throw usageError(
        `--groups needs the topic's broker group ${missing.brokerName}, but this cluster has ${brokerNames.join(', ')}`,
      );
    const wanted = {
      queues: Math.max(...old.map(({ queues }) => queues)),
      perm: Perm.write,
      messageType,
      replication,
      ...prioritiesField(priorities),
    };
    const same = old.map(({ brokerName, queues }): TopicShare => ({ brokerName, queues }));
    if (described.length > 0) {
      for (const { brokerName, queues } of missing === undefined ? same : [])
        assertApplied(await topics.update(this.#name, { queues }, [brokerName]));
      assertApplied(await topics.update(this.#name, { ...wanted, queues: undefined }));
    } else if (missing !== undefined) assertApplied(await topics.create(this.#name, wanted));
    else if (priorities > 0)
      assertApplied(
        await topics.create(
          this.#name,
          wanted,
          same.map(({ brokerName }) => brokerName),
        ),
      );
    else {
      const record = planCreate(this.#name, [], wanted, [], this.#session.core.io.random.u32() || 1);
      assertApplied(await topics.put({ ...record, placement: same }, [], true));
    }
  }

  /**
   * Sets each consumer group as far before the end of each queue as it was. Messages that were left out make it read
   * some again; it never skips one.
   * @returns the names of the groups
   */
  async restoreOffsets(context: Context, { plan, byQueue }: Imported): Promise<string[]> {
    const described = await this.#session.topics().describe([this.#name]);
    const groups = new Set<string>();
    for (const { source, incarnation, messages } of this.#logs) {
      const { brokerName } = source;
      const state = await messages.finalState();
      const revived = described.find(({ describedBy }) => describedBy === brokerName);
      if (revived === undefined) throw new LedgerError('NO_ROUTE', `broker group ${brokerName} does not answer`);
      for (const { queueId, nextOffset } of (state.topics.withId(incarnation.topicId) as TopicState).queues) {
        const replayed =
          byQueue[plan.queues.findIndex((queue) => queue.brokerName === brokerName && queue.queueId === queueId)] ?? 0;
        const isMixed = revived.queues[queueId]?.maxOffset !== shiftOf(revived) + replayed;
        if (isMixed)
          note(
            context,
            `producers have sent to queue ${queueId} in ${brokerName} meanwhile, so its groups read it from the start`,
          );
        for (const { name: group, offsets } of state.groups.all()) {
          const committed = offsets.get(queueKey(incarnation.topicId, queueId));
          if (committed === undefined) continue;
          const ahead = nextOffset - committed - (await messages.countGaps(queueId, committed, nextOffset));
          const offset = shiftOf(revived) + (isMixed ? 0 : Math.max(0, replayed - ahead));
          await this.#session.leader(Op.groupResetOffset, { group, topic: this.#name, queueId, offset }, brokerName);
          groups.add(group);
        }
      }
    }
    return [...groups].sort();
  }

  /** Gives the topic its own permission. */
  async open(): Promise<void> {
    assertApplied(await this.#session.topics().update(this.#name, { perm: (await this.#definition()).perm }));
  }

  /** The newest record that a broker group had. */
  async #definition(): Promise<TopicState> {
    const topics: TopicState[] = [];
    for (const { incarnation, messages } of this.#logs)
      topics.push((await messages.finalState()).topics.withId(incarnation.topicId) as TopicState);
    return topics.reduce((newest, topic) => (topic.version > newest.version ? topic : newest));
  }
}
