import { expect, test } from 'vitest';
import { readU32 } from '../../../src/base/bytes.ts';
import { encodeDelivery, WHOLE_BATCH } from '../../../src/broker/sending/references/state/delivery.ts';
import { type Command, encodeCommand } from '../../../src/broker/state/commands.ts';
import { LineMaker } from '../../../src/cli/messages/message-line.ts';
import { readGroupHeader } from '../../../src/log/group-codec.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES, GROUP_HEADER_BYTES } from '../../../src/log/layout.ts';
import { BatchFlag } from '../../../src/protocol/record-batch.ts';
import { Salvage } from '../../../src/reader/salvage.ts';
import { Faults, type LogSource, type SourceGroup } from '../../../src/reader/source.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { entryGroup } from '../../tools/support/entry-group.ts';
import { makeBatch } from '../../tools/support/fake-broker.ts';

/** The first group is lost, so no state is known. Each of these entries has a group of one block. */
function afterDamage(...entries: readonly (readonly [type: EntryType, body: Uint8Array])[]): LogSource {
  let previousChecksum = 1;
  const groups = entries.map(([type, body], at) => {
    const place = { index: at + 2, position: (at + 2) * BLOCK_BYTES, previousChecksum };
    const { bytes, checksum } = entryGroup({ ...place, type, body, bodyChecksum: readU32(body, 0) });
    previousChecksum = checksum;
    return { header: readGroupHeader(bytes), bytes, lastChecksum: checksum } as SourceGroup;
  });
  const log = Buffer.concat([new Uint8Array(2 * BLOCK_BYTES), ...groups.map(({ bytes }) => bytes)]);
  return {
    ...{ name: 'data', brokerName: 'a', segmentBytes: 64 * BLOCK_BYTES, snapshots: [], faults: new Faults() },
    ...{ startPosition: BLOCK_BYTES, endPosition: log.length, committedPosition: log.length },
    loadSnapshot: async () => null,
    read: async (position, sizeBytes) => log.subarray(position, position + sizeBytes),
    async *groups() {
      yield* groups;
    },
  };
}

const dueMs = 5_000;
const units = [BLOCK_BYTES, BLOCK_BYTES, dueMs];

test.each<Command>([
  { type: 'timersCarry', units },
  { type: 'timersMove', units },
  // The first unit was cancelled.
  { type: 'timersSlice', isNear: false, units: [1, 1, 1, ...units], slices: [1, 0] },
])('after damage, a message that $type has relocated keeps its due time', async (command) => {
  const batch = makeBatch();
  const copy = { position: 2 * BLOCK_BYTES + GROUP_HEADER_BYTES, sizeBytes: ENTRY_HEADER_BYTES + batch.length };
  const origin = { originTopicId: 1, originQueueId: 0, originOffset: 0 };
  const reference = {
    ...copy,
    ...origin,
    messageIndex: WHOLE_BATCH,
    count: 1,
    attempts: 0,
    topicId: 1,
    queueId: 0,
    tagBloom: 0,
  };
  const move = encodeDelivery(encodeCommand(command), [reference]);
  const salvage = await Salvage.open(afterDamage([EntryType.relocated, batch], [EntryType.delivery, move]));
  expect((await salvage.read().next()).value).toMatchObject({ isUncertain: true, waiting: { dueMs } });
});

test('after damage, the line of a committed message keeps a time that is still ahead', async () => {
  const deliverAtMs = 9_000_000_000_000;
  const batch = makeBatch({ half: 'shop', producerId: 1, deferral: { flag: BatchFlag.deliverAt, delay: deliverAtMs } });
  const half = { position: 2 * BLOCK_BYTES + GROUP_HEADER_BYTES, sizeBytes: ENTRY_HEADER_BYTES + batch.length };
  const origin = { originTopicId: 0, originQueueId: 0, originOffset: 0 };
  const reference = {
    ...half,
    ...origin,
    messageIndex: WHOLE_BATCH,
    count: 1,
    attempts: 0,
    topicId: 1,
    queueId: 0,
    tagBloom: 0,
  };
  const end = encodeCommand({
    type: 'transactionEnd',
    transaction: half.position,
    messageId: 'a',
    producerGroup: 'shop',
    commit: true,
  });
  const salvage = await Salvage.open(
    afterDamage([EntryType.relocated, batch], [EntryType.delivery, encodeDelivery(end, [reference])]),
  );

  const { value: found } = await salvage.read().next();
  expect([...new LineMaker().linesOf(found)]).toMatchObject([{ value: { deliverAtMs, uncertain: true } }]);
});
