import { crc32 } from '../../src/base/crc.ts';
import { decodeBrokerFrame, decodeRequest, type Request } from '../../src/protocol/frame.ts';
import { ReplicationMode } from '../../src/protocol/operations/send.ts';
import { isSend, Op, type SendOp } from '../../src/protocol/operations.ts';
import type { PulledBatch } from '../../src/protocol/pulled-batch.ts';
import { batchChecksum } from '../../src/protocol/record-batch.ts';
import { BatchReader } from '../../src/protocol/record-batch-reader.ts';
import { forEachSendAck } from '../../src/protocol/send-acks.ts';
import type { FabricatedChecker } from './checkers/fabricated.ts';
import type { OffsetBackChecker } from './checkers/offset-back.ts';
import type { OwnersChecker } from './checkers/owners.ts';
import { PairMap } from './checkers/pair-map.ts';
import type { ReadersChecker } from './checkers/readers.ts';
import type { TopicsChecker } from './checkers/topics.ts';
import { queueName } from './checkers/violation.ts';
import { peekOp, peekRequestId } from './frame-peek.ts';
import type { GroupReferee } from './group-referee.ts';
import { decodeBody, fingerprintOf } from './message-body.ts';
import { BROADCAST_GROUP } from './workloads/broadcasting.ts';
import { isMadeAgain } from './workloads/topics.ts';

/** Checkers of the traffic between clients and brokers. */
export interface ClientCheckers {
  readonly readers: ReadersChecker;
  readonly fabricated: FabricatedChecker;
  readonly offsets: OffsetBackChecker;
  readonly owners: OwnersChecker;
  readonly topics: TopicsChecker;
}

type SendRequest = Request & { op: SendOp };
const isSendRequest = (request: Request): request is SendRequest => isSend(request.op);

/** Operations that the checkers follow. Frames of all others are not decoded. */
const FOLLOWED: ReadonlySet<number> = new Set([
  Op.send,
  Op.sendDeduplicated,
  Op.sendUnique,
  Op.sendJobs,
  Op.sendReplacing,
  Op.sendRetries,
  Op.pull,
  Op.offsetCommit,
  Op.offsetFetch,
  Op.groupResetOffset,
  Op.topicPut,
  Op.topicList,
]);

interface Asked {
  readonly request: Request;
  /** Broker group that got the request: the prefix of its queue names. */
  readonly brokerName: string;
  /** Lowest valid offset for each queue in the request, when it was sent. */
  readonly floors: readonly number[];
  readonly newestEpochs: readonly number[];
  /** Checksum of each batch in a send. */
  readonly checksums: readonly number[];
  /** Time of the request, as the topics checker returned it. */
  readonly begun: number;
}

/**
 * Decodes every frame between clients and brokers when it is sent. So the checkers don't depend on what the client's or
 * the broker's code reports about requests and responses.
 */
export class ClientObserver {
  /** A consumer has searched for a message that kills its process. */
  hasIsolation = false;
  readonly #checkers: ClientCheckers;
  readonly #asked = new Map<number, Map<number, Asked>>();
  /** Groups with an offset reset by an operator: their offsets may go back. */
  readonly #reset = new Set<string>();
  /** Checksum of each batch that a reader got, by its place. The same bytes at the same place need no second check. */
  readonly #shownBefore = new PairMap<string, number | string, number>();

  constructor(checkers: ClientCheckers) {
    this.#checkers = checkers;
  }

  toBroker(connection: number, brokerName: string, frame: Uint8Array): void {
    const op = peekOp(frame);
    if (op === Op.groupIsolate) this.hasIsolation = true;
    if (op !== -1 && !FOLLOWED.has(op)) return;
    const request = decodeRequest(frame);
    if (!('op' in request)) return;
    const { offsets, owners } = this.#checkers;
    let floors: number[] = [];
    let newestEpochs: number[] = [];
    if (request.op === Op.offsetFetch) {
      floors = request.body.queues.map(({ topic, queueId }) =>
        offsets.floor(request.body.group, queueName(brokerName, topic, queueId)),
      );
    } else if (request.op === Op.offsetCommit) {
      newestEpochs = request.body.offsets.map(({ topic, queueId }) =>
        owners.newest(request.body.group, queueName(brokerName, topic, queueId)),
      );
    } else if (request.op === Op.pull) {
      newestEpochs = [
        owners.newest(request.body.group, queueName(brokerName, request.body.topic, request.body.queueId)),
      ];
    } else if (request.op === Op.groupResetOffset) this.#reset.add(request.body.group);
    let asked = this.#asked.get(connection);
    if (asked === undefined) {
      asked = new Map();
      this.#asked.set(connection, asked);
    }
    const checksums = isSendRequest(request) ? checksumsOf(request) : [];
    const begun = this.#checkers.topics.begun(brokerName, request);
    asked.set(request.requestId, { request, brokerName, floors, newestEpochs, checksums, begun });
  }

  toClient(connection: number, group: GroupReferee, replicaId: number, frame: Uint8Array): void {
    const asked = this.#asked.get(connection);
    if (asked === undefined) return;
    const op = peekOp(frame);
    if (op === Op.push || (op === Op.response && peekRequestId(frame) !== -1 && !asked.has(peekRequestId(frame))))
      return;
    const answer = decodeBrokerFrame(frame, (requestId) => asked.get(requestId)?.request.op);
    if (answer.kind === 'sendAcks') {
      forEachSendAck(answer.raw, (requestId, results) => {
        const { request, checksums } = asked.get(requestId) as Asked;
        asked.delete(requestId);
        if (isSendRequest(request)) this.#sendAck(group, replicaId, request, checksums, results);
      });
      return;
    }
    if (answer.kind !== 'response') {
      const refused = answer.kind === 'error' ? asked.get(answer.requestId) : undefined;
      if (refused === undefined) return;
      asked.delete(refused.request.requestId);
      this.#checkers.topics.answered(refused.brokerName, refused.request, refused.begun, null);
      return;
    }
    const known = asked.get(answer.requestId) as Asked;
    asked.delete(answer.requestId);
    this.#checkers.topics.answered(known.brokerName, known.request, known.begun, answer.body);
    this.#answered(known, group, answer.body, answer.raw);
  }

  #sendAck(
    group: GroupReferee,
    replicaId: number,
    request: SendRequest,
    checksums: readonly number[],
    results: readonly { error: number; baseOffset: number }[],
  ): void {
    // A leader-only acknowledgement doesn't guarantee that a majority has the message.
    if (request.body.replication === ReplicationMode.leader) return;
    for (const [i, checksum] of checksums.entries())
      if (results[i]?.error === 0) group.synced.clientAck(replicaId, checksum);
  }

  #answered(
    { request, brokerName, floors, newestEpochs }: Asked,
    group: GroupReferee,
    body: unknown,
    raw: Uint8Array,
  ): void {
    const { offsets, owners } = this.#checkers;
    if (request.op === Op.pull) {
      const { topic, queueId, member, epoch } = request.body;
      const pulled = body as { batches: readonly PulledBatch[] };
      this.#shown(group, queueName(brokerName, topic, queueId), isMadeAgain(topic), pulled.batches, raw);
      // In a broadcasting group queues have no owner: every member reads them.
      if (member !== '' && request.body.group !== BROADCAST_GROUP)
        owners.accepted(
          request.body.group,
          queueName(brokerName, topic, queueId),
          member,
          epoch,
          newestEpochs[0] as number,
        );
    } else if (request.op === Op.offsetCommit) {
      const { errors } = body as { errors: readonly number[] };
      const { group: consumers, member, epoch } = request.body;
      request.body.offsets.forEach(({ topic, queueId, offset, ...more }, i) => {
        if (errors[i] !== 0) return;
        if (!this.#reset.has(consumers) && !isMadeAgain(topic))
          offsets.committed(consumers, queueName(brokerName, topic, queueId), offset);
        const queueEpoch = (more as { epoch?: number }).epoch ?? epoch;
        if (member !== '')
          owners.accepted(
            consumers,
            queueName(brokerName, topic, queueId),
            member,
            queueEpoch,
            newestEpochs[i] as number,
          );
      });
    } else if (request.op === Op.offsetFetch) {
      const fetched = body as { offsets: readonly number[] };
      const { group: consumers, queues } = request.body;
      if (this.#reset.has(consumers)) return;
      queues.forEach(({ topic, queueId }, i) => {
        if (isMadeAgain(topic)) return;
        offsets.fetched(
          consumers,
          queueName(brokerName, topic, queueId),
          floors[i] as number,
          fetched.offsets[i] as number,
        );
      });
    }
  }

  /** @param isMadeAgain the topic may be deleted and created again, so that its offsets get other messages */
  #shown(
    group: GroupReferee,
    queue: string,
    isMadeAgain: boolean,
    batches: readonly Pick<PulledBatch, 'baseOffset' | 'sizeBytes' | 'reference'>[],
    raw: Uint8Array,
  ): void {
    let at = 0;
    for (const { baseOffset, sizeBytes, reference } of batches) {
      const bytes = raw.subarray(at, at + sizeBytes);
      at += sizeBytes;
      group.synced.shown(queue, baseOffset, bytes);
      const place = reference === undefined ? baseOffset : `${baseOffset} ${reference.messageIndex} ${reference.count}`;
      const checksum = crc32(bytes);
      if (this.#shownBefore.get(queue, place) === checksum) continue;
      const reader = new BatchReader(bytes, baseOffset);
      // A reference makes one message of the batch, or a series of them, visible from this offset on.
      const from = reference?.messageIndex ?? 0;
      for (let i = from; i < (reference === undefined ? reader.count : from + (reference.count ?? 1)); i++) {
        const seen = {
          queue,
          offset: baseOffset + i - from,
          identity: reader.messageId(i),
          fingerprint: fingerprintOf(bytes, reader, i),
          body: decodeBody(reader.body(i)),
        };
        this.#checkers.fabricated.seen(seen);
        if (!isMadeAgain) this.#checkers.readers.seen(seen);
      }
      this.#shownBefore.set(queue, place, checksum);
    }
  }
}

function checksumsOf({ body, raw }: SendRequest): number[] {
  let at = 0;
  return body.parts.map(({ sizeBytes }) => {
    at += sizeBytes;
    return batchChecksum(raw, at - sizeBytes);
  });
}
