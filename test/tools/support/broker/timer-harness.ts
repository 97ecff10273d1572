import { readU32 } from '../../../../src/base/bytes.ts';
import type { BrokerLimits } from '../../../../src/broker/limits.ts';
import { type DeliveryReference, encodeDelivery } from '../../../../src/broker/sending/references/state/delivery.ts';
import { type Command, encodeCommand } from '../../../../src/broker/state/commands.ts';
import type { DiskWatermark } from '../../../../src/broker/storage/retention/disk-guard.ts';
import type { PullResponse } from '../../../../src/protocol/operations/pull.ts';
import type { PulledBatch } from '../../../../src/protocol/pulled-batch.ts';
import { BatchFlag } from '../../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { type BatchOptions, BrokerHarness, makeBatch } from '../fake-broker.ts';
import type { FakeSession } from '../fake-session.ts';
import { pulledIds } from '../pulled-ids.ts';

export type Delay = { readonly level: number } | { readonly delayMs: number } | { readonly deliverAt: number };

export function delayed(delay: Delay, options: BatchOptions = {}): Uint8Array {
  return makeBatch({ ...options, deferral: deferralOf(delay) });
}

function deferralOf(delay: Delay): NonNullable<BatchOptions['deferral']> {
  if ('level' in delay) return { flag: BatchFlag.delayLevel, delay: delay.level };
  if ('delayMs' in delay) return { flag: BatchFlag.delayMs, delay: delay.delayMs };
  return { flag: BatchFlag.deliverAt, delay: delay.deliverAt };
}

/** A leader. Its clock and the log time advance together. */
export class TimerHarness {
  readonly broker: BrokerHarness;
  readonly session: FakeSession;
  #idLow = 0;

  constructor(
    topics: Record<string, number> = { T: 2 },
    segmentBytes?: number,
    limits: Partial<BrokerLimits> = {},
    diskWatermark?: DiskWatermark,
  ) {
    this.broker = BrokerHarness.ready(topics, limits, segmentBytes, diskWatermark && { diskWatermark });
    this.session = this.broker.session();
  }

  get now(): number {
    return this.broker.replica.logTimeMs();
  }

  /** @param references messages that the command delivers; if there are any, it is stored as a delivery entry */
  command(command: Command, references: readonly DeliveryReference[] = []): void {
    const bare = encodeCommand(command);
    const body = references.length === 0 ? bare : encodeDelivery(bare, references);
    this.broker.replica.propose(
      references.length === 0 ? EntryType.command : EntryType.delivery,
      0,
      0,
      readU32(body, 0),
      body,
    );
    this.broker.replica.settle();
  }

  /** @returns [error, base offset] */
  send(delay: Delay, options: BatchOptions = {}, queueId = 0, topic = 'T'): unknown[] {
    const idLow = options.idLow ?? this.#idLow;
    this.#idLow = idLow + (options.count ?? 1);
    return this.broker.sent(this.session, topic, queueId, delayed(delay, { ...options, idLow }));
  }

  /** Commits and applies entries until applying them proposes no new ones. */
  async settle(): Promise<void> {
    // A loop that has proposed many references pauses, so a round without entries need not be the last.
    for (let quiet = 0; quiet < 3; quiet++) {
      const before = this.broker.replica.positions.length;
      // Lets the callbacks of resolved promises run first.
      await new Promise(setImmediate);
      this.broker.clock.runDeferred();
      this.broker.replica.settle();
      if (this.broker.replica.positions.length > before) quiet = 0;
    }
  }

  /** @param stepMs of the log's and the broker's clock alike */
  async pass(ms: number, stepMs = ms): Promise<void> {
    for (let passed = 0; passed < ms; passed += stepMs) {
      this.broker.replica.passTime(stepMs);
      this.broker.clock.advance(stepMs);
      await this.settle();
    }
  }

  pulled(queueId = 0, offset = 0, topic = 'T'): readonly PulledBatch[] {
    const id = this.broker.pull(this.session, { topic, queueId, offset });
    return (this.session.answers.get(id) as PullResponse).batches;
  }

  /** @returns the low part of the id of the first message in each batch of the queue */
  pulledIds(): number[] {
    return pulledIds(this.session, this.broker.pull(this.session, { topic: 'T', queueId: 0, offset: 0 }));
  }

  /** @returns the number of messages in the queue */
  delivered(queueId = 0, topic = 'T'): number {
    return this.broker.machine.topics.named(topic)?.queues[queueId]?.nextOffset ?? 0;
  }
}
