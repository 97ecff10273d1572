import type { PopChangeRequest, PopReceiptFields } from '../../protocol/operations/pops.ts';
import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import { type BackOff, backOff } from './back-off.ts';
import { PopAcks } from './pop-acks.ts';

/** The requests about messages that were popped from one broker group. */
export class PopReceipts {
  readonly acks: PopAcks;
  readonly #core: ClientCore;
  readonly #group: string;
  readonly #topic: string;
  readonly #brokerName: string;

  constructor(core: ClientCore, group: string, topic: string, brokerName: string) {
    this.acks = new PopAcks(core, group, topic, brokerName);
    this.#core = core;
    this.#group = group;
    this.#topic = topic;
    this.#brokerName = brokerName;
  }

  /** @throws LedgerError BAD_REQUEST */
  backOff(forMs: number): BackOff {
    return backOff(this.#core, this.#group, this.#brokerName, forMs);
  }

  /**
   * @param begun false: this delivery does not count as an attempt
   * @param state missing: the broker concludes it from the time
   * @returns the new receipt of the message
   * @throws LedgerError RECEIPT_EXPIRED
   */
  async change(
    receipt: PopReceiptFields,
    invisibleMs: number,
    begun: boolean,
    state?: PopChangeRequest['state'],
  ): Promise<PopReceiptFields> {
    const { queueId, offset, checkpoint } = receipt;
    const request = {
      group: this.#group,
      topic: this.#topic,
      queueId,
      checkpoint,
      offset,
      invisibleMs,
      begun,
      ...(state !== undefined && { state }),
    };
    const { body } = await this.#core.askLeader(this.#brokerName, Op.popChange, request);
    return { queueId, offset, checkpoint: body.checkpoint };
  }

  /** Makes the message a dead letter of the group. Parameters as in PoppedDelivery. @throws LedgerError RECEIPT_EXPIRED */
  async deadLetter({ queueId, offset, checkpoint }: PopReceiptFields, attempts?: number, reason?: string): Promise<void> {
    const place = { group: this.#group, topic: this.#topic, queueId, checkpoint, offset };
    const why = reason !== undefined && { reason, member: this.#core.clientId };
    const request = { ...place, ...(attempts !== undefined && { attempts }), ...why };
    await this.#core.askLeader(this.#brokerName, Op.popDeadLetter, request);
  }

  /**
   * Returns the messages of a delivery from this receipt up to `endOffset` that are not acknowledged, without counting an attempt.
   * @returns end of the messages that were returned: brokers of older releases return only the first
   * @throws LedgerError RECEIPT_EXPIRED
   */
  async giveBack({ queueId, offset, checkpoint }: PopReceiptFields, endOffset: number, invisibleMs: number): Promise<number> {
    const named = { group: this.#group, topic: this.#topic, queueId, checkpoint, offset, invisibleMs, begun: false };
    const request = endOffset === offset + 1 ? named : { ...named, count: endOffset - offset };
    const { body } = await this.#core.askLeader(this.#brokerName, Op.popChange, request);
    return offset + (body.count ?? 1);
  }
}
