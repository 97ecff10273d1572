import { LedgerError } from '../../../protocol/errors.ts';

/** What a client needs to cancel a delayed message. */
export interface Recalled {
  readonly topic: string;
  readonly brokerName: string;
  readonly deliverAtMs: number;
  /** The id that the client gave to the message. */
  readonly messageId: string;
  /** The id in the cluster. */
  readonly msgId: string;
}

const VERSION = 'v1';

/** RocketMQ's form of the handle, with one more field at its end. */
export function formatRecallHandle({ topic, brokerName, deliverAtMs, messageId, msgId }: Recalled): string {
  return Buffer.from([VERSION, topic, brokerName, deliverAtMs, messageId, msgId].join(' ')).toString('base64url');
}

/** @throws LedgerError BAD_REQUEST */
export function parseRecallHandle(text: string): Recalled {
  const fields = Buffer.from(text, 'base64url').toString().split(' ');
  const [version, topic = '', brokerName = '', deliverAt = '', messageId = '', msgId = ''] = fields;
  if (version !== VERSION || msgId === '')
    throw new LedgerError(
      'BAD_REQUEST',
      `${JSON.stringify(text.slice(0, 200))} is not a recall handle of this cluster`,
    );
  return { topic, brokerName, deliverAtMs: Number(deliverAt), messageId, msgId };
}
