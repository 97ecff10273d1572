import { readU53, writeU53 } from '../../base/bytes.ts';
import { PeerFrameError } from '../../protocol/peer-frame.ts';

/** Questions to another replica about its log. The numbers are on the wire. */
export const RepairKind = {
  /**
   * Question: a: index, b: position where the log before it ends.
   * Answer: payload: whole groups from that index on; a: committed index.
   */
  groups: 1,
  /**
   * Question: a: first index, b: last index.
   * Answer: a: CRC-32 of the whole groups in that range, b: their size.
   */
  hash: 2,
  /**
   * Question: a: position of a segment's head, b: offset in its snapshot file.
   * Answer: payload: a slice of that file; a: size of the file.
   */
  snapshot: 3,
  /**
   * Question: a: index of a vote floor, b: its term.
   * Answer: `ok` if the peer's log reaches it, else `missing`; a, b: index and term of the log's end.
   */
  floor: 4,
  /**
   * Answer: `ok` when the peer leads the group and a majority has just confirmed it. That majority does not include the
   * asking replica, whose Raft does not run yet.
   */
  leads: 5,
} as const;
export type RepairKind = (typeof RepairKind)[keyof typeof RepairKind];

export const RepairStatus = {
  ok: 1,
  /** The peer never had it, has deleted it, or does not know it to be committed yet. */
  missing: 2,
  /** The peer's copy is damaged, too. */
  damaged: 3,
  /** The peer cannot answer yet, or is answering too many questions. Ask again later. */
  busy: 4,
} as const;
export type RepairStatus = (typeof RepairStatus)[keyof typeof RepairStatus];

export interface RepairQuestion {
  /** Chosen by the asking replica and repeated in the answer. */
  readonly id: number;
  readonly kind: RepairKind;
  readonly a: number;
  readonly b: number;
}

export interface RepairAnswer {
  readonly id: number;
  readonly status: RepairStatus;
  readonly a: number;
  readonly b: number;
}

const HEAD_BYTES = 32;

function encode(values: readonly number[]): Uint8Array {
  const head = new Uint8Array(HEAD_BYTES);
  for (const [i, value] of values.entries()) writeU53(head, i * 8, value);
  return head;
}

/** @throws PeerFrameError badHead. A longer head comes from a newer release: its additional fields are ignored. */
function decode(head: Uint8Array): [number, number, number, number] {
  if (head.length < HEAD_BYTES) throw new PeerFrameError('badHead', `repair: ${head.length} bytes`);

  const values = [0, 8, 16, 24].map((at) => readU53(head, at)) as [number, number, number, number];
  if (values.some(Number.isNaN)) throw new PeerFrameError('badHead', 'repair: a field is not below 2^53');
  return values;
}

export function encodeQuestion({ id, kind, a, b }: RepairQuestion): Uint8Array {
  return encode([id, kind, a, b]);
}

export function decodeQuestion(head: Uint8Array): RepairQuestion {
  const [id, kind, a, b] = decode(head);
  return { id, kind: kind as RepairKind, a, b };
}

export function encodeAnswer({ id, status, a, b }: RepairAnswer): Uint8Array {
  return encode([id, status, a, b]);
}

export function decodeAnswer(head: Uint8Array): RepairAnswer {
  const [id, status, a, b] = decode(head);
  return { id, status: status as RepairStatus, a, b };
}
