import { LedgerError } from '../errors.ts';
import { badField, int, u16, u32, u53 } from '../schema.ts';
import { flat } from './flat.ts';
import { type BodyCodec, name, operation } from './operation.ts';

/** Required replication before a send is acknowledged: leader < quorum < all. 0: the topic's minimum. */
export const ReplicationMode = { topicMinimum: 0, leader: 1, quorum: 2, all: 3 } as const;

/**
 * A batch may have no error and still not be stored: its guard has dropped some of its messages, for example as
 * duplicates, and has not decided about the others. Its base offset is then DROPPED or lower, and names the dropped
 * messages. So it is remembered for a resend like any offset. DROPPED itself names the first message alone.
 */
export const DROPPED = -2;
/** @param bitmap 32 bits, not 0; bit i is set if message i is dropped */
export const offsetOfDropped = (bitmap: number): number => -1 - (bitmap >>> 0);
/** The bitmap of offsetOfDropped(); 0 for a batch that is stored. */
export const droppedOfOffset = (baseOffset: number): number => (baseOffset <= DROPPED ? -1 - baseOffset : 0);

/** Several batches in one frame, in order; the raw region contains them back to back. */
export interface SendRequest {
  /** The broker sends no response. */
  readonly oneWay: boolean;
  readonly replication: number;
  readonly parts: readonly SendPart[];
}
export interface SendPart {
  readonly topic: string;
  readonly queueId: number;
  readonly sizeBytes: number;
  /**
   * The version of the topic's route by which a key has selected the queue, or ANY_QUEUE. Missing: the sender cannot
   * place the batch again.
   */
  readonly routeVersion?: number | undefined;
}
/** The route version of a batch that may go to any queue. */
export const ANY_QUEUE = 0;

/** One result for each part, in order. */
export interface SendResponse {
  readonly results: readonly SendResult[];
}
export interface SendResult {
  /** 0 = stored. */
  readonly error: number;
  /** −1 in replication mode `leader`; DROPPED or lower if a deduplicated batch has duplicates. */
  readonly baseOffset: number;
  /** With QUOTA_EXCEEDED: ms to wait before the next attempt. */
  readonly logTimeMs: number;
  /** The text of the error. */
  readonly cause?: string;
  /** For each dropped message, the id of the one that has its key; empty if that is not known. */
  readonly holders?: readonly string[];
}

export const MAX_SEND_PARTS = 1_024;
const FIXED_FIELDS = 2;
const PART_FIELDS = 3;
const SendFlag = { oneWay: 1, routeVersions: 2 } as const;
/** The flags exclude each other: a one-way sender never learns of a refusal. */
const flag = int(0, 2);
const replication = int(0, 3);

/**
 * [flag, replication, (topic, queueId, sizeBytes)…]. With the flag `routeVersions`, each part ends with its route
 * version or nil.
 */
const request: BodyCodec<SendRequest> = {
  encode(body) {
    const hasVersions = !body.oneWay && body.parts.some(({ routeVersion }) => routeVersion !== undefined);
    const wire: (number | string | null)[] = [
      hasVersions ? SendFlag.routeVersions : Number(body.oneWay),
      body.replication,
    ];
    for (const part of body.parts) {
      wire.push(part.topic, part.queueId, part.sizeBytes);
      if (hasVersions) wire.push(part.routeVersion ?? null);
    }
    return wire;
  },
  decode(value) {
    const hasVersions = Array.isArray(value) && value[0] === SendFlag.routeVersions;
    const partFields = hasVersions ? PART_FIELDS + 1 : PART_FIELDS;
    const wire = flat(value, FIXED_FIELDS, partFields, MAX_SEND_PARTS);
    if (wire.length === FIXED_FIELDS) throw badField('parts');

    const parts: SendPart[] = [];
    for (let at = FIXED_FIELDS; at < wire.length; at += partFields) {
      const topic = name(wire[at], 'topic');
      const queueId = u16(wire[at + 1], 'queueId');
      const sizeBytes = u32(wire[at + 2], 'sizeBytes');
      if (hasVersions && wire[at + 3] !== null)
        parts.push({ topic, queueId, sizeBytes, routeVersion: u53(wire[at + 3], 'routeVersion') });
      else parts.push({ topic, queueId, sizeBytes });
    }
    return {
      oneWay: flag(wire[0], 'oneWay') === SendFlag.oneWay,
      replication: replication(wire[1], 'replication'),
      parts,
    };
  },
};

/** Sends have no response body: they are acknowledged together, in separate frames (send-acks.ts). */
const noResponse: BodyCodec<SendResponse> = {
  encode: () => {
    throw new LedgerError('BAD_REQUEST', 'a send has no response body');
  },
  decode: () => {
    throw new LedgerError('BAD_REQUEST', 'a send has no response body');
  },
};

/** Each part has its own result, which may be NOT_LEADER, and needs Pub on its topic. */
export const send = operation(10, {
  needs: 'handler',
  answeredBy: 'any',
  movesMessages: true,
  request,
  response: noResponse,
});
