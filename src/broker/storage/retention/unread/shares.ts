/**
 * Divides the quota of unread topics. Small topics get what they need, and the others equal parts of the rest. So a
 * busy topic that nobody wants cannot displace the orders that wait for their first consumer.
 * @param needs bytes that each topic would keep
 * @returns the most bytes that one topic may keep; Infinity if all fit
 */
export function fairShare(needs: readonly number[], quotaBytes: number): number {
  let leftBytes = quotaBytes;
  for (const [at, bytes] of needs.toSorted((a, b) => a - b).entries()) {
    const share = leftBytes / (needs.length - at);
    if (bytes > share) return share;
    leftBytes -= bytes;
  }
  return Number.POSITIVE_INFINITY;
}
