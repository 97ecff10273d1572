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
 * Starts and ends the *holds* of topics (`state/key-moves.ts`), as the command that changes a topic asks. During a
 * hold, delayed messages wait for their parcels (`held-timers.ts`), and schedules for their move (`held-schedules.ts`).
 * This service also tells a client the present queue of a dead letter's ordering key.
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

  /**
   * Answers `moveArm`, which the command sends before it seals the topic. A user who could not carry the delayed
   * messages is refused now, while nothing has changed. A request without `version` only makes that check.
   */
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

    // The hold was read before the count below. If a change or a message arrives during the count, it renews the hold,
    // and a `moveSettle` with this answer has no effect.
    const openGroups = openPlaces(topic.placement).map((place) => place.brokerName);
    const mayExist = await this.#mayHaveDelayed(topic);
    const hasSchedules = hasSchedulesToMove(this.#context.state, topic);
    return {
      keyLayout,
      delayed: { mayExist, openGroups, ...(hasSchedules && { hasSchedules }), ...(hold !== undefined && { hold }) },
    };
  }

  /**
   * Answers `moveSettle`, with which the command asks to end the hold after its walks. Apply may still keep the hold.
   */
  async settle(session: Session, request: RequestBody<'moveSettle'>): Promise<void> {
    const topic = this.#topicOf(request);
    // Schedules must still move, so the hold stays. A user who may read them moves them in the command's next round.
    // Any other user has not seen their keys, and is refused.
    if (hasSchedulesToMove(this.#context.state, topic)) return this.#checkMayCarry(session, 'moveSettle', topic);

    const asOf = await this.#releasedIndexOf(topic);
    await this.#commands.commit({ type: 'keyMoveSettle', topicId: topic.id, index: request.hold, asOf });
  }

  /**
   * The index of the last entry at which, as far as this leader knows, no postponed successor was waiting. Apply does
   * not end the hold if a later entry has postponed a timer.
   */
  async #releasedIndexOf(topic: TopicState): Promise<number> {
    const { appliedIndex, brokerName, keyMoves } = this.#context.state;
    const isOpen = openPlaces(topic.placement).some((place) => place.brokerName === brokerName);
    if (!isOpen || !(await this.#mayHaveDelayed(topic))) return appliedIndex;

    return keyMoves.holds.get(topic.id)?.releasedIndex ?? 0;
  }

  /** The command reads the messages in one broker group and sends them to another, so its user needs Sub and Pub. */
  #checkMayCarry(session: Session, operation: 'moveArm' | 'moveSettle', { name }: TopicState): void {
    const refusal = this.#context.access.refusalOf(session, operation, [onTopic(name, 'Pub'), onTopic(name, 'Sub')]);
    const cause = `The change moves the delayed messages of ${name}, and its schedules with an ordering key`;
    if (refusal !== null) throw new LedgerError('NO_PERMISSION', `${refusal}. ${cause}`);
  }

  /**
   * Answers `moveKeyQueue`: the queue to which a dead letter is replayed, so that it joins the later messages of its
   * ordering key.
   */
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
