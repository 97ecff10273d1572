import { onTopic } from '../../../protocol/access/actions.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { topicNotFound } from '../../../protocol/names.ts';
import { keyLayoutOf, openPlaces } from '../../../protocol/open-places.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { DelayedCounts } from '../../admin/diagnosis/delayed-counts.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Session } from '../../requests/session.ts';
import { hasSchedulesToMove, keyedSchedulesOf } from './held-schedules.ts';
import { KeyQueues } from './key-queues.ts';
import { isClosedIn } from './remains.ts';

/**
 * Lets late messages follow their keys. It starts and ends the holds (`state/key-moves.ts`) under which delayed messages
 * wait for their parcels (`held-timers.ts`), and schedules for their move (`held-schedules.ts`). It also names the queue
 * for the retry of a dead letter.
 */
export class KeyMoveService {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #counts: DelayedCounts;

  constructor(context: BrokerContext, commands: PendingCommands, counts: DelayedCounts) {
    this.#context = context;
    this.#commands = commands;
    this.#counts = counts;
  }

  async arm(session: Session, request: RequestBody<'moveArm'>): Promise<void> {
    const { state } = this.#context;
    const { version } = request;
    // The change may be about to give this broker group its first queues.
    if (version === undefined && state.topics.named(request.topic) === undefined) return;

    const topic = this.#topicOf(request);
    const mustCarry = (await this.#mayHaveDelayed(topic)) || keyedSchedulesOf(state, topic).length > 0;
    if (mustCarry) this.#checkMayCarry(session, 'moveArm', topic);

    if (version === undefined) return;
    if (version !== topic.version) throw new LedgerError('TOPIC_CONFLICT', `${topic.name} was changed meanwhile`);
    await this.#commands.commit({ type: 'keyMoveArm', topicId: topic.id, version });
  }

  /** A part of the answer to `moveStatus`. */
  async status(request: RequestBody<'moveStatus'>): Promise<Pick<ResponseBody<'moveStatus'>, 'delayed' | 'keyLayout'>> {
    const { brokerName, keyMoves } = this.#context.state;
    const topic = this.#topicOf(request);
    const hold = keyMoves.holds.get(topic.id)?.index;
    const keyLayout = keyLayoutOf(topic.placement);
    if (hold === undefined && !isClosedIn(topic, brokerName)) return { keyLayout };

    // The hold is read first: a change or a message that comes later renews it.
    const openGroups = openPlaces(topic.placement).map((place) => place.brokerName);
    const mayExist = await this.#mayHaveDelayed(topic);
    const hasSchedules = hasSchedulesToMove(this.#context.state, topic);
    return {
      keyLayout,
      delayed: { mayExist, openGroups, ...(hasSchedules && { hasSchedules }), ...(hold !== undefined && { hold }) },
    };
  }

  async settle(session: Session, request: RequestBody<'moveSettle'>): Promise<void> {
    const topic = this.#topicOf(request);
    // A user who cannot read the schedules has not seen their keys. Any other moves them in the next round.
    if (hasSchedulesToMove(this.#context.state, topic)) return this.#checkMayCarry(session, 'moveSettle', topic);

    const asOf = await this.#releasedIndexOf(topic);
    await this.#commands.commit({ type: 'keyMoveSettle', topicId: topic.id, index: request.hold, asOf });
  }

  /** The last entry at which no postponed successor has waited, as far as this leader knows. */
  async #releasedIndexOf(topic: TopicState): Promise<number> {
    const { appliedIndex, brokerName, keyMoves } = this.#context.state;
    const isOpen = openPlaces(topic.placement).some((place) => place.brokerName === brokerName);
    if (!isOpen || !(await this.#mayHaveDelayed(topic))) return appliedIndex;

    return keyMoves.holds.get(topic.id)?.releasedIndex ?? 0;
  }

  #checkMayCarry(session: Session, operation: 'moveArm' | 'moveSettle', { name }: TopicState): void {
    const refusal = this.#context.access.refusalOf(session, operation, [onTopic(name, 'Pub'), onTopic(name, 'Sub')]);
    const cause = `The change moves the delayed messages of ${name}, and its schedules with an ordering key`;
    if (refusal !== null) throw new LedgerError('NO_PERMISSION', `${refusal}. ${cause}`);
  }

  keyQueue(request: RequestBody<'moveKeyQueue'>): ResponseBody<'moveKeyQueue'> {
    const { state } = this.#context;
    const topic = this.#topicOf(request);
    const queues = new KeyQueues(state, topic);
    const key = { orderingKeyHash: request.keyHash };

    // No key stays in a closed broker group, whichever selector has placed it.
    const follows = queues.wasHere(key, request.queueId) || isClosedIn(topic, state.brokerName);
    const other = follows ? queues.otherQueue(key, request.queueId) : undefined;
    const { brokerName, queueId } = other ?? { brokerName: state.brokerName, queueId: request.queueId };
    return { brokerName, queueId, routeVersion: topic.version };
  }

  async #mayHaveDelayed({ name }: TopicState): Promise<boolean> {
    const { messages, isComplete } = await this.#counts.of(name);
    return messages > 0 || !isComplete;
  }

  #topicOf({ topic: name }: { readonly topic: string }): TopicState {
    const topic = this.#context.state.topics.named(name);
    if (topic === undefined) throw topicNotFound(name);
    return topic;
  }
}
