import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { type ArchiveFlags, withArchiveFlags } from './archive-flags.ts';
import { type Filter, filterOption } from './filters.ts';
import { integer } from './options.ts';
import { TIME_FORMS, timeOption } from './times.ts';

/** Choose logs in a data directory or an archive. */
export interface SourceFlags extends ArchiveFlags {
  readonly clusterId?: string;
  readonly history?: readonly string[];
  readonly brokerGroup?: string;
}

/** Choose messages of a topic. */
export interface SelectionFlags {
  readonly since?: number;
  readonly until?: number;
  readonly filter?: Filter;
  readonly incarnation?: number;
}

export function withSourceFlags(command: Command): Command {
  const names = (text: string, before: readonly string[] = []): string[] => [
    ...before,
    ...text.split(',').map((name) => name.trim()),
  ];
  return withArchiveFlags(command)
    .option('--broker-group <brokerName>', 'only this broker group')
    .option('--cluster-id <id>', 'if the archive has several clusters: which one')
    .option(
      '--history <names>',
      'for broker groups that have several histories in the archive: which ones, comma-separated',
      names,
    );
}

export function withSelectionFlags(command: Command, context: Context): Command {
  return command
    .option('--since <time>', `only messages stored at or after this time: ${TIME_FORMS}`, timeOption(context, 'past'))
    .option('--until <time>', 'only messages stored at or before this time', timeOption(context))
    .option(
      '--filter <expression>',
      "only messages with these tags ('A || B'), or that match this SQL92 expression",
      filterOption(context),
    )
    .option('--incarnation <id>', 'in a source: which of several topics that had this name', integer(0));
}

export const OUTPUT_FLAG = [
  '--output <file>',
  'write to this file instead of standard output; an interrupted run can then be continued',
] as const;
export const AGAIN_FLAG = ['--again', 'store the messages even if the same command has stored them before'] as const;
export const NEW_IDS_FLAG = [
  '--new-ids',
  'give the messages new ids, so that idempotent handlers process them again',
] as const;
