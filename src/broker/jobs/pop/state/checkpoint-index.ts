import { assert } from '../../../../base/assert.ts';
import type { Checkpoint } from './checkpoints.ts';
import type { PopQueue } from './pop-queue.ts';

/** The messages of one group and topic that are with consumers. */
export interface InProgress {
  readonly messages: number;
  /** Log time at which the first of their invisible times ends; Infinity: there are none. */
  readonly firstEndMs: number;
}

interface OfGroup {
  /** The checkpoints that consumers have, in no order. Each knows its index here, which is cheaper than a set. */
  readonly held: Checkpoint[];
  /** Number of the other checkpoints: those of failed, returned and sleeping messages. */
  retries: number;
  /** Those of `retries` that are urgent jobs. */
  urgent: number;
}

/**
 * The checkpoints by topic and group: those that consumers hold, and the number of the others. The limits read only
 * this, however many queues the topic has and however many messages wait for a retry. The index follows from the
 * checkpoints, and is not saved.
 */
export class CheckpointIndex {
  readonly #byTopic = new Map<number, Map<string, OfGroup>>();

  add({ group, topicId }: PopQueue, checkpoint: Checkpoint): void {
    const ofTopic = this.#byTopic.get(topicId) ?? new Map<string, OfGroup>();
    let ofGroup = ofTopic.get(group);
    if (ofGroup === undefined) {
      ofGroup = { held: [], retries: 0, urgent: 0 };
      this.#byTopic.set(topicId, ofTopic.set(group, ofGroup));
    }
    if (checkpoint.isHeld) checkpoint.heldAt = ofGroup.held.push(checkpoint) - 1;
    else ofGroup.retries++;
    if (checkpoint.isUrgent) ofGroup.urgent++;
  }

  remove({ group, topicId }: PopQueue, checkpoint: Checkpoint): void {
    const ofTopic = this.#byTopic.get(topicId);
    const ofGroup = ofTopic?.get(group);
    assert(ofTopic !== undefined && ofGroup !== undefined, 'each checkpoint is in the index');
    if (checkpoint.isHeld) removeHeld(ofGroup.held, checkpoint);
    else ofGroup.retries--;
    if (checkpoint.isUrgent) ofGroup.urgent--;
    if (ofGroup.held.length + ofGroup.retries === 0) ofTopic.delete(group);
  }

  /** Checkpoints of messages that have failed or were returned. */
  retries(group: string, topicId: number): number {
    return this.#byTopic.get(topicId)?.get(group)?.retries ?? 0;
  }

  urgent(group: string, topicId: number): number {
    return this.#byTopic.get(topicId)?.get(group)?.urgent ?? 0;
  }

  /**
   * A message whose invisible time has ended does not count: any consumer can get it.
   * @param countOf the messages of a checkpoint that count
   */
  inProgress(
    group: string,
    topicId: number,
    logTimeMs: number,
    countOf = ({ left }: Checkpoint): number => left,
  ): InProgress {
    let messages = 0;
    let firstEndMs = Number.POSITIVE_INFINITY;
    for (const checkpoint of this.#byTopic.get(topicId)?.get(group)?.held ?? []) {
      const { invisibleUntilMs } = checkpoint;
      if (invisibleUntilMs <= logTimeMs) continue;
      messages += countOf(checkpoint);
      firstEndMs = Math.min(firstEndMs, invisibleUntilMs);
    }
    return { messages, firstEndMs };
  }

  dropGroup(group: string): void {
    for (const ofTopic of this.#byTopic.values()) ofTopic.delete(group);
  }

  dropTopic(topicId: number): void {
    this.#byTopic.delete(topicId);
  }

  clear(): void {
    this.#byTopic.clear();
  }
}

/** The last checkpoint takes the free place. */
function removeHeld(held: Checkpoint[], checkpoint: Checkpoint): void {
  assert(held[checkpoint.heldAt] === checkpoint, 'a held checkpoint is at its place');
  const last = held.pop() as Checkpoint;
  if (last === checkpoint) return;

  last.heldAt = checkpoint.heldAt;
  held[last.heldAt] = last;
}
