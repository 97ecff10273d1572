import { Warnings } from '../../../src/client/callbacks/warnings.ts';
import { ClientCore } from '../../../src/client/client-core.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { ReleasedJob } from '../../../src/protocol/operations/pops.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { makeBatch } from './fake-broker.ts';
import { ManualClock } from './manual-clock.ts';
import { SeededRandom } from './scripted-broker.ts';

/** Fields of requests about popped messages; each request has some of them. */
interface PopFields {
  readonly topic: string;
  readonly maxMessages: number;
  readonly invisibleMs: number;
  readonly waitMs: number;
  readonly receipts: readonly unknown[];
  readonly filter?: string;
  readonly begun?: boolean;
  readonly count?: number;
  readonly state?: string;
  readonly jobs?: readonly ReleasedJob[];
}

/**
 * Broker groups that have messages without end, or when `has` says so, and the listeners of their routes.
 * @param options.mostGiven number of messages in the largest answer
 * @param options.isolates numbers of the answers, from 1, whose message must run alone
 * @param options.answerMs time from each request to its answer
 */
export function popGroups(
  brokerNames: readonly string[],
  has: (brokerName: string, nowMs: number) => boolean = () => true,
  {
    holdsPops = true,
    endsPops = true,
    mostGiven = 20,
    answerMs = 1.3,
    isolates = [] as readonly number[],
    tags = undefined as readonly string[] | undefined,
  } = {},
) {
  const asked: number[] = [];
  const requests: PopFields[] = [];
  const clock = new ManualClock();
  const listeners = new Set<() => void>();
  let given = 0;
  let ends = 0;
  const sleep = (delayMs: number) => new Promise<void>((resolve) => clock.setTimer(delayMs, resolve));
  const askLeader = async (brokerName: string, op: number, request: PopFields) => {
    if (op === Op.offsetFetch) return { body: { offsets: [0] } };
    asked.push(op);
    requests.push(request);
    await sleep(answerMs);
    if (op === Op.popAck) return { body: { errors: request.receipts.map(() => 0) } };
    if (op === Op.popAckRanges) return { body: { expired: [] } };
    if (op === Op.popChange) return { body: { checkpoint: 1, count: request.count ?? 1 } };
    if (op === Op.popRelease) return { body: { errors: request.jobs?.map(() => 0) } };
    if (op === Op.popDeadLetter) return { body: {} };
    if (op === Op.popRenew) return { body: { isRenewed: true, lost: [] } };
    if (op === Op.popEnd) {
      if (!endsPops) throw new LedgerError('BUSY');
      ends++;
      return { body: {} };
    }
    const endsBefore = ends;
    if (!Number.isInteger(request.waitMs)) throw new LedgerError('BAD_REQUEST', 'field body.waitMs');
    const endMs = clock.monotonicMs() + (holdsPops ? request.waitMs : 0);
    while (!has(brokerName, clock.monotonicMs())) {
      if (clock.monotonicMs() >= endMs || ends > endsBefore) return { body: { checkpoint: 0 } };
      await sleep(10);
    }
    const tag = tags?.[given];
    const count = Math.min(request.maxMessages, mostGiven);
    const raw = makeBatch({ count, ...(tag === undefined ? {} : { tags: Array(count).fill(tag) }) });
    const batches = [{ baseOffset: 0, logTimeMs: 1, position: 0, sizeBytes: raw.length, reference: null }];
    return {
      body: {
        queueId: 0,
        checkpoint: ++given,
        baseOffset: 0,
        count,
        acked: [],
        attempts: 0,
        batches,
        isolate: isolates.includes(given),
      },
      raw,
    };
  };
  const router = {
    leader: () => undefined,
    findToSend: async () => undefined,
    topic: () => ({ route: { placement: brokerNames.map((brokerName) => ({ brokerName, queues: 1 })) } }),
    onChange: (_topics: unknown, listener: () => void) => {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
  return {
    asked,
    requests,
    clock,
    listeners,
    core: {
      io: { clock, random: new SeededRandom() },
      router,
      askLeader,
      askAny: async () => ({ body: {} }),
      sleep,
      within: ClientCore.prototype.within,
      onClosed: () => {},
      warnings: new Warnings(clock, false),
      sparePops: 0,
    } as unknown as ClientCore,
  };
}
