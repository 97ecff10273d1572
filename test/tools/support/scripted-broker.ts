import { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { ClientOptions } from '../../../src/client/options.ts';
import type { FrameConnection } from '../../../src/io/net.ts';
import type { Random } from '../../../src/io/random.ts';
import { ERRORS, type ErrorCode } from '../../../src/protocol/errors.ts';
import { decodeRequest, encodePush, encodeRefusal, encodeResponse, type Request } from '../../../src/protocol/frame.ts';
import { causesOf } from '../../../src/protocol/item-errors.ts';
import type { Assignment } from '../../../src/protocol/operations/groups.ts';
import type { PullRequest } from '../../../src/protocol/operations/pull.ts';
import type { RouteResponse } from '../../../src/protocol/operations/routes.ts';
import { offsetOfDropped, type SendResult } from '../../../src/protocol/operations/send.ts';
import { Op, PushKind, type SendOp } from '../../../src/protocol/operations.ts';
import { Property } from '../../../src/protocol/properties.ts';
import {
  batchCount,
  batchFirstSequence,
  batchHasSequence,
  batchProducerEpoch,
  batchProducerId,
} from '../../../src/protocol/record-batch.ts';
import { BatchReader } from '../../../src/protocol/record-batch-reader.ts';
import { SendAckWriter } from '../../../src/protocol/send-acks.ts';
import { ManualClock } from './manual-clock.ts';
import { MemoryNet } from './memory-net.ts';
import { RESPONSES } from './protocol/samples.ts';

/**
 * How a script handles a batch: reject it with an error, ignore it, store it without a response, or (null) store it
 * normally.
 */
export type Verdict = ErrorCode | 'swallow' | 'storeAndSwallow' | null;
export interface SentBatch {
  readonly queueId: number;
  readonly producerId: number;
  readonly epoch: number;
  readonly sequence: number;
  readonly bodies: string[];
  readonly sizeBytes: number;
  readonly atMs: number;
  readonly endpoint: string;
  readonly frame: number;
}
interface Stored {
  readonly baseOffset: number;
  readonly bytes: Uint8Array;
  readonly count: number;
  readonly storedMs: number;
}
interface Poll {
  readonly connection: FrameConnection;
  readonly request: Request & { readonly op: typeof Op.pull };
}

export class SeededRandom implements Random {
  #state = 12_345;
  u32(): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return this.#state;
  }
  unit(): number {
    return this.u32() / 0x1_0000_0000;
  }
  fill(bytes: Uint8Array): void {
    for (let i = 0; i < bytes.length; i++) bytes[i] = this.u32() >>> 24;
  }
}

/**
 * One broker group of three replicas as clients see it. It checks sequence numbers like a real broker, unless the
 * test's script decides otherwise. All replicas share one state, and only the leader serves requests.
 */
export class ScriptedGroup {
  readonly clock = new ManualClock();
  readonly net = new MemoryNet(this.clock);
  readonly endpoints = ['ws://a:1', 'ws://b:1', 'ws://c:1'];
  readonly sent: SentBatch[] = [];
  readonly requests: {
    readonly op: number;
    readonly body: unknown;
    readonly key: unknown;
    readonly atMs: number;
    readonly endpoint: string;
  }[] = [];
  readonly stored = new Map<number, Stored[]>();
  readonly committed = new Map<number, number>();
  queues = 1;
  /** Retention has deleted the messages below it, in each queue. */
  minOffset = 0;
  topicVersion = 1;
  sendWindowBytes = 16 * 1024 * 1024;
  maxBatchBytes = 4 * 1024 * 1024;
  /** Highest codec that the hello response offers; undefined: none. */
  maxCodec: number | undefined;
  /** Deduplication keys that are taken; null: the operation is unknown, as in older releases. */
  dedupKeys: Set<string> | null = null;
  leader = 1;
  term = 1;
  /** Id of a replica that takes requests and answers none; 0: none does. */
  frozen = 0;
  assignment: Assignment | null = null;
  script: (batch: SentBatch) => Verdict = () => null;
  /** The text of each refused batch and offset; undefined: none, as in older releases. */
  cause: string | undefined;
  refusePulls: ErrorCode | null = null;
  refuseCommits: ErrorCode | null = null;
  refuseRanges: ErrorCode | null = null;
  /** Error for offset commits, releases and leaves, as from a leader that can't append entries. */
  refuseCommands: ErrorCode | null = null;
  /** false: empty pulls are answered at once, as by a broker that has reached its limit of waiting pulls. */
  holdsPulls = true;
  /** Releases get no response, as if they were still in flight. */
  swallowReleases = false;
  /** false: the request is refused, so the consumer retries by itself. true: the messages never come again. */
  takesSendBacks = false;
  /** Answers to requests about transactions and to cancellations: a body, or an error. undefined: UNKNOWN_OPERATION. */
  transactions: (request: Request) => object | ErrorCode | undefined = () => undefined;
  /** Number of requests that were rejected because the replica is not the leader. */
  redirects = 0;
  #member = '';
  readonly #sequences = new Map<string, { epoch: number; next: number; results: Map<number, number> }>();
  readonly #polls = new Set<Poll>();
  readonly #connections = new Set<FrameConnection>();
  #frames = 0;

  constructor() {
    for (const endpoint of this.endpoints) this.listen(endpoint);
  }

  listen(endpoint: string): void {
    this.net.listen(endpoint, (connection) => {
      this.#connections.add(connection);
      return {
        onFrame: (_connection, frame) => this.#request(endpoint, connection, decodeRequest(frame) as Request),
        onClose: () => this.#connections.delete(connection),
      };
    });
  }

  client(options: Partial<ClientOptions> = {}): LedgerClient {
    const io = { clock: this.clock, random: new SeededRandom(), net: this.net };
    return new LedgerClient({
      endpoints: this.endpoints[0] as string,
      clientId: 'test',
      logger: false,
      io,
      ...options,
    });
  }

  elect(replicaId: number): void {
    this.leader = replicaId;
    this.term += 1;
  }

  /** Pushes the current leaders to all clients. */
  announce(): void {
    const { brokers } = this.route();
    for (const connection of this.#connections)
      connection.send(encodePush(PushKind.routeChanged, { brokers, topics: [] }));
  }

  /** Breaks all connections. Only then does a client repeat the sends that were swallowed. */
  resetConnections(): void {
    for (const connection of this.#connections) connection.destroy();
  }

  /** Ends the process of a replica. */
  kill(replicaId: number): void {
    this.net.kill(this.endpoints[replicaId - 1] as string);
  }

  route(): RouteResponse {
    const replicas = this.endpoints.map((endpoint, i) => ({ replicaId: i + 1, endpoint }));
    const placement = [{ brokerName: 'g', queues: this.queues }];
    return {
      brokers: [{ brokerName: 'g', term: this.term, leader: this.leader, replicas }],
      topics: [{ topic: 't', topicId: 1, version: this.topicVersion, perm: 6, messageType: 'normal', placement }],
    };
  }

  /** Bodies of a queue in offset order. */
  bodies(queueId = 0): string[] {
    return (this.stored.get(queueId) ?? []).flatMap(({ bytes, baseOffset }) => bodiesOf(bytes, baseOffset));
  }

  /** Drops all messages from an offset on, as `raft recover` may. A batch that contains the offset is dropped whole. */
  loseFrom(offset: number, queueId = 0): void {
    this.stored.set(
      queueId,
      (this.stored.get(queueId) ?? []).filter(({ baseOffset, count }) => baseOffset + count <= offset),
    );
    this.#answerPolls();
  }

  assign(assignment: Assignment): void {
    this.assignment = assignment;
    const mine = this.#member === '' ? assignment : { ...assignment, member: this.#member };
    for (const connection of this.#connections) connection.send(encodePush(PushKind.assignment, mine));
  }

  #request(endpoint: string, connection: FrameConnection, request: Request): void {
    this.requests.push({
      op: request.op,
      body: request.body,
      key: request.key,
      atMs: this.clock.monotonicMs(),
      endpoint,
    });
    if (endpoint === this.endpoints[this.frozen - 1]) return;
    const leads = this.endpoints[this.leader - 1] === endpoint;
    const { requestId } = request;
    if (request.op === Op.hello) {
      const replicaId = this.endpoints.indexOf(endpoint) + 1;
      const limits = {
        maxFrameBytes: 16 * 1024 * 1024,
        maxBatchBytes: this.maxBatchBytes,
        sendWindowBytes: this.sendWindowBytes,
      };
      const codec = this.maxCodec === undefined ? {} : { maxCodec: this.maxCodec };
      const hello = {
        version: 1,
        clusterId: 'c',
        brokerName: 'g',
        replicaId,
        enforcesLevel: true,
        ...limits,
        ...codec,
      };
      connection.send(encodeResponse(Op.hello, requestId, hello));
      return;
    }
    if (request.op === Op.ping) {
      connection.send(encodeResponse(Op.ping, requestId, {}));
      return;
    }
    if (request.op === Op.popEnd) {
      connection.send(encodeResponse(Op.popEnd, requestId, {}));
      return;
    }
    if (request.op === Op.route) {
      const route = this.route();
      const topics = route.topics.filter(({ topic }) => request.body.topics.includes(topic));
      connection.send(encodeResponse(Op.route, requestId, { ...route, topics }));
      return;
    }
    if (request.op === Op.clusterStatus) {
      connection.send(encodeResponse(Op.clusterStatus, requestId, { ...RESPONSES[Op.clusterStatus], clusterId: 'c' }));
      return;
    }
    if (!leads) {
      this.redirects += 1;
      connection.send(encodeRefusal(requestId, 'NOT_LEADER'));
      return;
    }
    this.#serve(endpoint, connection, request);
  }

  #serve(endpoint: string, connection: FrameConnection, request: Request): void {
    const { requestId } = request;
    const isCommand = request.op === Op.offsetCommit || request.op === Op.groupRelease || request.op === Op.groupLeave;
    if (isCommand && this.refuseCommands !== null) {
      connection.send(encodeRefusal(requestId, this.refuseCommands));
      return;
    }
    switch (request.op) {
      case Op.send:
        this.#send(endpoint, connection, request);
        return;
      case Op.sendDeduplicated:
      case Op.sendUnique:
      case Op.sendJobs:
      case Op.sendReplacing:
        if (this.dedupKeys === null) connection.send(encodeRefusal(requestId, 'UNKNOWN_OPERATION'));
        else this.#send(endpoint, connection, request);
        return;
      case Op.pull:
        if (this.refusePulls !== null) {
          connection.send(encodeRefusal(requestId, this.refusePulls));
          return;
        }
        this.#polls.add({ connection, request });
        this.#answerPolls();
        return;
      case Op.pop:
        // There is nothing to pop, and the request waits longer than any test runs.
        return;
      case Op.groupJoin:
        this.#member = request.body.member;
        if (this.assignment === null) {
          connection.send(encodeRefusal(requestId, 'NOT_READY'));
          return;
        }
        connection.send(encodeResponse(Op.groupJoin, requestId, { ...this.assignment, member: request.body.member }));
        return;
      case Op.groupHeartbeat:
        connection.send(encodeResponse(Op.groupHeartbeat, requestId, { assignment: null }));
        return;
      case Op.groupRelease:
        if (this.swallowReleases) return;
        for (const { queueId, offset } of request.body.queues) this.committed.set(queueId, offset);
        connection.send(encodeResponse(Op.groupRelease, requestId, {}));
        return;
      case Op.sendBack: {
        const taken = { errors: request.body.messages.map(() => 0) };
        connection.send(
          this.takesSendBacks
            ? encodeResponse(Op.sendBack, requestId, taken)
            : encodeRefusal(requestId, 'FEATURE_LEVEL'),
        );
        return;
      }
      case Op.groupIsolate:
        connection.send(encodeResponse(Op.groupIsolate, requestId, {}));
        return;
      case Op.groupLeave:
        connection.send(encodeResponse(Op.groupLeave, requestId, {}));
        return;
      case Op.offsetCommit: {
        const { refuseCommits, cause } = this;
        if (refuseCommits !== null) {
          const errors = request.body.offsets.map(() => ERRORS[refuseCommits].number);
          connection.send(
            encodeResponse(Op.offsetCommit, requestId, {
              errors,
              ...(cause !== undefined && causesOf(errors, () => cause)),
            }),
          );
          return;
        }
        for (const { queueId, offset } of request.body.offsets) this.committed.set(queueId, offset);
        connection.send(encodeResponse(Op.offsetCommit, requestId, { errors: request.body.offsets.map(() => 0) }));
        return;
      }
      case Op.offsetFetch: {
        const offsets = request.body.queues.map(({ queueId }) => this.committed.get(queueId) ?? -1);
        connection.send(encodeResponse(Op.offsetFetch, requestId, { offsets }));
        return;
      }
      case Op.topicList:
        connection.send(encodeResponse(Op.topicList, requestId, { topics: [] }));
        return;
      case Op.queueRange: {
        if (this.refuseRanges !== null) {
          connection.send(encodeRefusal(requestId, this.refuseRanges));
          return;
        }
        const { queueId, timeMs } = request.body;
        const end = this.#end(queueId);
        const timeOffset = this.stored.get(queueId)?.find(({ storedMs }) => storedMs >= timeMs)?.baseOffset ?? end;
        const { minOffset } = this;
        const range = { minOffset, maxOffset: end, timeOffset, youngOffset: minOffset === 0 ? 0 : end };
        connection.send(encodeResponse(Op.queueRange, requestId, range));
        return;
      }
      case Op.delayCancel:
      case Op.producerHeartbeat:
      case Op.transactionEnd:
      case Op.transactionJoin:
      case Op.transactionList:
      case Op.transactionOutcomes: {
        const answer = this.transactions(request) ?? 'UNKNOWN_OPERATION';
        connection.send(
          typeof answer === 'string'
            ? encodeRefusal(requestId, answer)
            : encodeResponse(request.op, requestId, answer as never),
        );
        return;
      }
      default:
        connection.send(encodeRefusal(requestId, 'UNKNOWN_OPERATION'));
        return;
    }
  }

  #send(endpoint: string, connection: FrameConnection, request: Request & { readonly op: SendOp }): void {
    const results: number[] = [];
    let silent = request.body.oneWay;
    let at = 0;
    this.#frames += 1;
    for (const { queueId, sizeBytes } of request.body.parts) {
      const bytes = request.raw.slice(at, at + sizeBytes);
      at += sizeBytes;
      const batch: SentBatch = {
        queueId,
        producerId: batchProducerId(bytes, 0),
        epoch: batchProducerEpoch(bytes, 0),
        sequence: batchFirstSequence(bytes, 0),
        bodies: bodiesOf(bytes, 0),
        sizeBytes,
        atMs: this.clock.monotonicMs(),
        endpoint,
        frame: this.#frames,
      };
      this.sent.push(batch);
      const verdict = this.script(batch);
      if (verdict === 'swallow' || verdict === 'storeAndSwallow') silent = true;
      if (verdict === null || verdict === 'storeAndSwallow') {
        const result = this.#store(queueId, bytes);
        results.push(result.error, result.baseOffset, result.logTimeMs);
      } else results.push(verdict === 'swallow' ? 0 : ERRORS[verdict].number, -1, 0);
    }
    this.#answerPolls();
    if (silent) return;
    const acks = new SendAckWriter();
    acks.addParts(
      request.requestId,
      results,
      request.body.parts.map((_, i) => (results[3 * i] === 0 ? undefined : this.cause)),
    );
    connection.send(acks.take());
  }

  #store(queueId: number, bytes: Uint8Array): SendResult {
    const key = `${batchProducerId(bytes, 0)}/${queueId}`;
    const epoch = batchProducerEpoch(bytes, 0);
    const sequence = batchFirstSequence(bytes, 0);
    if (batchHasSequence(bytes, 0)) {
      let known = this.#sequences.get(key);
      if (known === undefined || epoch > known.epoch) {
        if (sequence !== 0) return refused(known === undefined ? 'UNKNOWN_PRODUCER' : 'OUT_OF_SEQUENCE');
        known = { epoch, next: 0, results: new Map() };
        this.#sequences.set(key, known);
      }
      if (epoch < known.epoch) return refused('FENCED');
      const before = known.results.get(sequence);
      if (before !== undefined) return { error: 0, baseOffset: before, logTimeMs: 1 };
      if (sequence !== known.next) return refused('OUT_OF_SEQUENCE');
      known.next += batchCount(bytes, 0);
      const dropped = this.#takeKeys(bytes);
      known.results.set(sequence, dropped === 0 ? this.#end(queueId) : offsetOfDropped(dropped));
      if (dropped !== 0) return { error: 0, baseOffset: offsetOfDropped(dropped), logTimeMs: 1 };
    }
    const baseOffset = this.#end(queueId);
    const batches = this.stored.get(queueId) ?? [];
    this.stored.set(queueId, batches);
    batches.push({ baseOffset, bytes, count: batchCount(bytes, 0), storedMs: this.clock.wallMs() });
    return { error: 0, baseOffset, logTimeMs: 1 };
  }

  /** Takes all keys of a batch, or none. @returns the bitmap of the duplicates */
  #takeKeys(bytes: Uint8Array): number {
    const taken = this.dedupKeys;
    if (taken === null) return 0;
    const reader = new BatchReader(bytes, 0);
    const keys = Array.from({ length: reader.count }, (_, i) => reader.property(i, Property.dedupKey) ?? []).flat();
    const dropped = keys.reduce((bitmap, key, i) => (taken.has(key) ? bitmap | (1 << i) : bitmap), 0);
    if (dropped === 0) for (const key of keys) taken.add(key);
    return dropped;
  }

  #end(queueId: number): number {
    const last = this.stored.get(queueId)?.at(-1);
    return last === undefined ? 0 : last.baseOffset + last.count;
  }

  #answerPolls(): void {
    for (const poll of [...this.#polls]) {
      const body: PullRequest = poll.request.body;
      if (!this.#connections.has(poll.connection)) {
        this.#polls.delete(poll);
        continue;
      }
      if (body.offset > this.#end(body.queueId)) {
        this.#polls.delete(poll);
        poll.connection.send(encodeRefusal(poll.request.requestId, 'OFFSET_OUT_OF_RANGE'));
        continue;
      }
      if (body.offset < this.minOffset) {
        this.#polls.delete(poll);
        const skipped = {
          minOffset: this.minOffset,
          maxOffset: this.#end(body.queueId),
          nextOffset: this.minOffset,
          batches: [],
        };
        poll.connection.send(encodeResponse(Op.pull, poll.request.requestId, skipped));
        continue;
      }
      const found: Stored[] = [];
      let messages = 0;
      for (const batch of this.stored.get(body.queueId) ?? []) {
        if (batch.baseOffset + batch.count <= body.offset || messages >= body.maxMessages) continue;
        found.push(batch);
        messages += batch.count;
      }
      if (found.length === 0 && body.waitMs > 0 && this.holdsPulls) continue;
      this.#polls.delete(poll);
      const last = found.at(-1);
      const nextOffset = last === undefined ? body.offset : last.baseOffset + last.count;
      const batches = found.map(({ baseOffset, bytes }) => ({
        baseOffset,
        logTimeMs: 1,
        position: 0,
        sizeBytes: bytes.length,
      }));
      const answer = { minOffset: this.minOffset, maxOffset: this.#end(body.queueId), nextOffset, batches };
      poll.connection.send(
        encodeResponse(Op.pull, poll.request.requestId, answer, Buffer.concat(found.map(({ bytes }) => bytes))),
      );
    }
  }
}

function refused(code: ErrorCode): SendResult {
  return { error: ERRORS[code].number, baseOffset: -1, logTimeMs: 0 };
}

function bodiesOf(bytes: Uint8Array, baseOffset: number): string[] {
  const reader = new BatchReader(bytes, baseOffset);
  return Array.from({ length: reader.count }, (_, i) => reader.body(i).toString());
}
