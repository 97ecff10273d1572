import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { registerLeaders } from './archive-leaders.ts';
import { registerObjects } from './archive-objects.ts';
import { registerReplay } from './archive-replay.ts';
import { registerRestore } from './archive-restore.ts';

export function register(program: Command, context: Context): void {
  const archive = program
    .command('archive')
    .description('Works with the continuous backup that the setting archiveUrl turns on.');
  registerLeaders(archive, context);
  registerObjects(archive, context);
  registerRestore(archive, context);
  registerReplay(archive, context);
}
