import { crc32 } from '../../../base/crc.ts';
import { name } from '../../../protocol/operations/operation.ts';
import { bool, map, nullable, oneOf, optional, textUpTo, u16, u32, u53, type Value } from '../../../protocol/schema.ts';
import { bad, shown } from '../request-options.ts';

const VERSION = 1;
const CHECKSUM_BYTES = 4;

/** In the order of the text. Brokers of several releases read each other's receipts, so add fields only at the end. */
const FIELDS = {
  topic: name,
  group: name,
  brokerName: name,
  queueId: u16,
  checkpoint: u53,
  offset: u53,
  msgId: textUpTo(32),
  /** What `finish` stores. */
  keeps: oneOf('nothing', 'state', 'result'),
  invisibleMs: u32,
  /** The delay after a failure; null: this is the last attempt. */
  retryMs: nullable(u32),
  worker: name,
  /** As the take had it, for the take that a finish asks for. */
  maxAttempts: optional(nullable(u16)),
  /** Whether the group had a limit, which a pop may use up even if its job is returned. */
  isLimited: optional(bool),
};
const NAMES = Object.keys(FIELDS) as readonly (keyof Receipt)[];
const receiptFields = map(FIELDS);

/**
 * All that any broker needs to serve an attempt. It has no signature, because it gives no right: the leader checks each
 * request against its user's permissions. The checksum keeps a damaged receipt from ending another job.
 */
export type Receipt = Value<typeof receiptFields>;

export function formatReceipt(receipt: Receipt): string {
  const fields = Buffer.from(JSON.stringify([VERSION, ...NAMES.map((field) => receipt[field])]));
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32BE(crc32(fields));
  return Buffer.concat([checksum, fields]).toString('base64url');
}

/** @throws LedgerError BAD_REQUEST */
export function parseReceipt(text: string, topic: string): Receipt {
  const receipt = decoded(text);
  if (receipt === null)
    throw bad(`${shown(text)} is no receipt, or is damaged: use the field "receipt" of a job from take, unchanged`);
  if (receipt.topic !== topic)
    throw bad(`this receipt is from queue ${receipt.topic}, not from ${topic}: correct the path`);
  return receipt;
}

function decoded(text: string): Receipt | null {
  const bytes = Buffer.from(text, 'base64url');
  const fields = bytes.subarray(CHECKSUM_BYTES);
  try {
    if (bytes.toString('base64url') !== text || bytes.readUInt32BE() !== crc32(fields)) return null;

    const [version, ...values] = JSON.parse(fields.toString()) as unknown[];
    const receipt = receiptFields(Object.fromEntries(NAMES.map((field, at) => [field, values[at]])), 'receipt');
    // The leader would refuse a wrong id together with the other workers' results that share its request.
    return version === VERSION && /^[0-9A-F]{32}$/.test(receipt.msgId) ? receipt : null;
  } catch {
    return null;
  }
}
