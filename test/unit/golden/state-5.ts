import { expect } from 'vitest';
import {
  type DeliveryReference,
  encodeDelivery,
  WHOLE_BATCH,
} from '../../../src/broker/sending/references/state/delivery.ts';
import { type Command, encodeCommand } from '../../../src/broker/state/commands.ts';
import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { BatchFlag, batchChecksum } from '../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { type BatchOptions, makeBatch } from '../../tools/support/fake-broker.ts';
import type { FakeReplica } from '../../tools/support/fake-replica.ts';

/** Of the topic `orders`. */
export const TOPIC_ID = 1;
const PRODUCERS = 'tills';

/** Entries by which every table that levels 3 to 5 brought holds something. */
export class Level5Entries {
  protected readonly machine: BrokerStateMachine;
  protected readonly replica: FakeReplica;

  constructor(machine: BrokerStateMachine, replica: FakeReplica) {
    this.machine = machine;
    this.replica = replica;
  }

  addAll(): void {
    this.command({ type: 'topicForget', name: 'buried', incarnation: 77, version: 2 });
    this.#delay();
    this.#transact();
    this.#sendBack();
    this.#pop();
    this.#keep();
    const unlimited = { each: false, bytesPerSecond: -1, messagesPerSecond: -1, connections: -1, topics: -1 };
    this.command({ type: 'quotaSet', ...unlimited, kind: 'namespace', name: 'shop', topics: 7 });
    this.command({ type: 'quotaSet', ...unlimited, kind: 'client', name: 'a-*', each: true, bytesPerSecond: 2 ** 30 });
  }

  #delay(): void {
    const dueMs = this.replica.logTimeMs() + 3_600_000;
    this.command({ type: 'delayLevelsSet', delaysMs: [1_000, 60_000] });
    this.batch({ count: 2, deferral: { flag: BatchFlag.delayLevel, delay: 2 } });
    const position = this.batch({ count: 3, deferral: { flag: BatchFlag.deliverAt, delay: dueMs } });
    this.command({ type: 'delayCancel', position, messageIndex: 1, level: 0, dueMs });
  }

  /** One is committed, one rolled back, one asked for. */
  #transact(): void {
    const [committed, rolledBack, asked] = [1, 2, 3].map((idLow) =>
      this.batch({ idLow, producerId: 9, sequence: idLow - 1, half: PRODUCERS }),
    ) as [number, number, number];
    const end = { type: 'transactionEnd', producerGroup: PRODUCERS } as const;
    const idOf = (idLow: number): string => `0102030405060708${idLow.toString(16).padStart(16, '0')}`.toUpperCase();
    this.command({ ...end, transaction: committed, messageId: idOf(1), commit: true }, [this.row(committed, {})]);
    this.command({ ...end, transaction: rolledBack, messageId: idOf(2), commit: false });
    this.replica.passTime(60_000);
    this.command({ type: 'transactionChecks', checks: [[asked, 0]] });
  }

  /** One message is to come again, one is a dead letter. */
  #sendBack(): void {
    const group = 'returns';
    this.command({
      type: 'groupJoinBy',
      group,
      member: 'm1',
      address: '10.0.0.7:40000',
      topics: ['orders'],
      strategy: 'machineRoomNearby',
      sessionTimeoutMs: 10_000,
      zone: 'north',
      queues: [],
      brokerZones: [['a', 'north']],
      machineRooms: ['north'],
      retries: true,
      filterHash: 77,
    });
    const epoch = this.lastToken();
    for (const dead of [false, true]) this.command({ type: 'retryTopicMake', group, dead });
    const [again, dead] = ['%RETRY%', '%DLQ%'].map((prefix) => this.machine.topics.named(`${prefix}${group}`)?.id) as [
      number,
      number,
    ];
    const position = this.batch({ count: 2 });
    const origin = { originTopicId: TOPIC_ID, attempts: 1 };
    const rows = [
      this.row(position, { ...origin, topicId: again }),
      this.row(position, { ...origin, topicId: dead, messageIndex: 1 }),
    ];
    const messages = [
      [5, 1, 0],
      [6, -1, 0],
    ] as const;
    this.command({ type: 'sendBack', group, member: 'm1', topicId: TOPIC_ID, queueId: 0, epoch, messages }, rows);
    this.command({ type: 'deadLetterMark', group, offsets: [0] });
  }

  /** Of three messages one is done, and one was put off. */
  #pop(): void {
    const place = { group: 'audit-pop', topicId: TOPIC_ID, queueId: 2 };
    const from = this.machine.pop.cursor(place.group, TOPIC_ID, place.queueId, 0);
    this.command({ type: 'popTake', ...place, from, count: 3, invisibleMs: 60_000 });
    const checkpoint = this.lastToken();
    this.command({ type: 'popAck', receipts: [[place.group, TOPIC_ID, place.queueId, checkpoint, from + 1]] });
    this.command({
      type: 'popChange',
      receipt: [place.group, TOPIC_ID, place.queueId, checkpoint, from + 2],
      invisibleMs: 1_000,
    });
  }

  /** A copy that stands for a batch of a queue, and for what is kept of another one. */
  #keep(): void {
    const name = this.batch({});
    const copy = this.batch({}, EntryType.relocated);
    const storedMs = this.replica.logTimeMs();
    this.command({ type: 'carry', batches: [name, copy, storedMs] });
    this.command({ type: 'retentionSet', name: 'orders', retentionMs: 2_592_000_000, maxBytes: 2 ** 33 });
    const from = this.machine.topics.queue(TOPIC_ID, 1)?.minOffset as number;
    const row = this.row(copy, { queueId: 1, messageIndex: WHOLE_BATCH });
    this.command({ type: 'keep', topicId: TOPIC_ID, queueId: 1, from, logTimesMs: [storedMs] }, [row]);
  }

  /** The token of the last entry. From level 14 on, it differs from the index. */
  protected lastToken(): number {
    return this.machine.tokens.of(this.replica.positions.length);
  }

  protected row(position: number, more: Partial<DeliveryReference>): DeliveryReference {
    const origin = { originTopicId: 0, originQueueId: 0, originOffset: 0, attempts: 0 };
    return {
      position,
      sizeBytes: 200,
      messageIndex: 0,
      count: 1,
      topicId: TOPIC_ID,
      queueId: 0,
      tagBloom: 0,
      ...origin,
      ...more,
    };
  }

  /** @returns the entry's position */
  protected batch(options: BatchOptions, type: EntryType = EntryType.batch, topicId = TOPIC_ID): number {
    const bytes = makeBatch(options);
    return this.#propose(type, topicId, bytes);
  }

  protected command(command: Command, rows: readonly DeliveryReference[] = []): void {
    const bare = encodeCommand(command);
    if (rows.length === 0) this.#propose(EntryType.command, 0, bare);
    else this.#propose(EntryType.delivery, 0, encodeDelivery(bare, rows));
  }

  #propose(type: EntryType, topicId: number, body: Uint8Array): number {
    const index = this.replica.propose(type, topicId, 0, batchChecksum(body, 0), body);
    expect(index).toBe(this.replica.positions.length);
    this.replica.commit();
    return this.replica.positions.at(-1) as number;
  }
}
