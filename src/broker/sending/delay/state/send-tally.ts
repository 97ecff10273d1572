/**
 * Counts the delayed sends that wait, by topic id and without cancelled ones. Like the tally of retries, it is no part
 * of the state. After a restore it has only the changes since then, until the leader has added the earlier timers
 * (`../../../admin/diagnosis/delayed-counts.ts`).
 */
export class SendTally {
  /** False from a restore until the leader has counted the earlier timers. */
  isComplete: boolean;
  readonly byTopicId = new Map<number, number>();

  constructor({ isComplete }: { readonly isComplete: boolean }) {
    this.isComplete = isComplete;
  }

  change(topicId: number, messages: number): void {
    const sum = (this.byTopicId.get(topicId) ?? 0) + messages;
    if (sum === 0) this.byTopicId.delete(topicId);
    else this.byTopicId.set(topicId, sum);
  }
}
