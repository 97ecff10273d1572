import { expect, test, vi } from 'vitest';
import type { BrokerContext } from '../../../../../src/broker/context.ts';
import { PendingCommands } from '../../../../../src/broker/requests/proposals/pending-commands.ts';
import type { DeliveryReference } from '../../../../../src/broker/sending/references/state/delivery.ts';
import type { PlainCommand } from '../../../../../src/broker/state/commands.ts';
import { TRIM_COMMANDS } from '../../../../../src/broker/storage/retention/state/commands.ts';
import { SEGMENT, SmallDisks } from '../../storage/retention/backlog/small-disks.ts';

const TRIMS = Object.keys(TRIM_COMMANDS);
/** Those of all commands in this file. */
const FIELDS = {
  ...{ position: SEGMENT, expired: SEGMENT, asOf: 0, cause: 'age', isForced: false, wanted: [], timers: [] },
  ...{ topicId: 1, queueId: 0, from: 0, to: 1, wantedFrom: 1, logTimesMs: [], offsets: [] },
  ...{ name: 'jobs', retentionMs: 1, maxBytes: 1 },
};

/** Proposes commands, and applies none. */
function propose(...types: string[]): { commands: PendingCommands; errors: unknown[] } {
  const { state, broker } = new SmallDisks();
  const context = {
    state,
    replica: broker.replica,
    leadership: { refusal: () => null },
    limits: { maxPendingCommands: 9 },
  };
  const commands = new PendingCommands(context as unknown as BrokerContext, () => true);
  const done = vi.fn();
  for (const type of types) commands.propose({ type, ...FIELDS } as PlainCommand, done);
  return { commands, errors: done.mock.calls.map(([error]) => error) };
}

test.each(TRIMS)('nothing may refer to the log that a `%s` in flight deletes', (type) => {
  const { commands } = propose(type);
  expect([SEGMENT - 1, SEGMENT].map((position) => commands.mayBeTrimmed([{ position } as DeliveryReference]))).toEqual([
    true,
    false,
  ]);
});

test.each([...TRIMS, 'thin'])('no retention is set while a `%s` is in flight', (type) => {
  expect(propose(type, 'retentionSet').errors).toEqual(['NOT_READY']);
});

test.each([...TRIMS, 'thin', 'keep', 'retain', 'retainSome'])(
  'no `%s` follows a retention that is in flight',
  (type) => {
    expect(propose('retentionSet', type).errors).toEqual([TRIMS.includes(type) ? 'NOT_READY' : 'FENCED']);
  },
);
