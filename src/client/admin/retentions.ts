import type { LongerRetention, RetentionUse } from '../../protocol/operations/retentions.ts';
import { Op } from '../../protocol/operations.ts';
import { everywhere, type GroupOutcome, type GroupPort } from './every-group.ts';

/** How long, and up to which size, messages of a topic or dead letters are kept beyond the retention of the log. */
export interface TopicRetention {
  /** How long to keep a message after it was stored, ms. */
  readonly retentionMs: number;
  /**
   * Space in each broker group for messages that are kept for longer than the log. If it is full, the oldest are
   * deleted.
   */
  readonly maxBytes: number;
}

/** A longer retention and its use in one broker group. */
export interface GroupRetention extends RetentionUse {
  readonly brokerName: string;
}

/** @throws LedgerError BAD_REQUEST: not a retention */
export function setRetention(port: GroupPort, retention: LongerRetention, timeoutMs: number): Promise<GroupOutcome> {
  return everywhere(
    port,
    async (brokerName) => void (await port.askLeader(brokerName, Op.retentionSet, retention, timeoutMs)),
  );
}

export function removeRetention(port: GroupPort, name: string, timeoutMs: number): Promise<GroupOutcome> {
  return everywhere(
    port,
    async (brokerName) => void (await port.askLeader(brokerName, Op.retentionRemove, { name }, timeoutMs)),
  );
}

export async function retentions(
  port: GroupPort,
  timeoutMs: number,
): Promise<{ readonly retentions: readonly GroupRetention[] } & GroupOutcome> {
  const found: GroupRetention[] = [];
  const outcome = await everywhere(port, async (brokerName) => {
    const { body } = await port.askLeader(brokerName, Op.retentionList, {}, timeoutMs);
    found.push(...body.retentions.map((retention) => ({ ...retention, brokerName })));
  });
  const order = ({ name, brokerName }: GroupRetention): string => `${name} ${brokerName}`;
  return { retentions: found.sort((a, b) => (order(a) < order(b) ? -1 : 1)), ...outcome };
}
