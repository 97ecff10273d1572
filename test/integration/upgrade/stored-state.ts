import { DeliveryEntry } from '../../../src/broker/sending/references/state/delivery.ts';
import { type Command, decodeCommand } from '../../../src/broker/state/commands.ts';
import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { NodeDisk } from '../../../src/io/node/disk.ts';
import { DirectorySource } from '../../../src/reader/directory-source.ts';
import { LogReplay, type ReplayHooks } from '../../../src/reader/log-replay.ts';
import { EntryType } from '../../../src/replica/types.ts';

/** The state at the end of a stopped replica's log. */
export async function storedState(dataDir: string, hooks: ReplayHooks = {}): Promise<BrokerStateMachine> {
  return await new LogReplay(await DirectorySource.open(new NodeDisk(), dataDir), {}, hooks).run();
}

/** The types of the commands in a stopped replica's log. */
export async function storedCommands(dataDir: string): Promise<Set<string>> {
  const types = new Set<string>();
  const add = (command: Command): void => {
    types.add(command.type);
    if (command.type === 'once') add(command.command);
    if (command.type === 'together') for (const each of command.commands) add(each);
  };

  await storedState(dataDir, {
    onApplied({ type, body, position }) {
      if (type === EntryType.command) add(decodeCommand(body));
      if (type === EntryType.delivery) add(decodeCommand(new DeliveryEntry(body, position).command));
    },
  });
  return types;
}
