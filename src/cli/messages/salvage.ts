import { counted } from '../../base/counted.ts';
import { describeGap } from '../../reader/log-replay.ts';
import { Salvage } from '../../reader/salvage.ts';
import type { LogSource } from '../../reader/source.ts';
import type { Context } from '../context.ts';
import type { SourceFlags } from '../input/source-flags.ts';
import { noteFailure } from '../output/failure.ts';
import { note } from '../output/output.ts';
import { LineOutput } from './line-output.ts';
import { LineMaker, type MessageLine, type Placed } from './message-line.ts';
import { describeMissingGroup, openSources, showingProgress } from './sources.ts';
import { reportUndecodable } from './topic-selection.ts';

export interface SalvageFlags extends SourceFlags {
  readonly topic?: string;
  readonly output?: string;
}

/**
 * Damage costs the write group that it hits, or in an archive the object. From there to the next snapshot, and at an
 * end that may not be committed, messages are uncertain and have no offset. A half message appears only with its
 * commit. A continued run reads the log from its start again, so its report is complete.
 */
export async function salvageSource(context: Context, given: string, flags: SalvageFlags): Promise<void> {
  const output = await LineOutput.open<null>(
    context,
    flags.output,
    `salvage of ${flags.topic ?? 'all topics'} from ${given}`,
  );
  using sources = await openSources(context, given, flags, { flag: 'the source', isSalvage: true });
  for (const name of sources.missingGroups) noteFailure(context, describeMissingGroup(name));
  const maker = new LineMaker();
  let uncertain = 0;
  await output.write(null, async function* (): AsyncGenerator<Placed<MessageLine>> {
    for (const [at, source] of sources.all.entries()) {
      const salvage = await Salvage.open(source, flags.topic);
      for await (const found of salvage.read(
        showingProgress(context, source, () => `, ${counted(output.messages, 'message')}`),
      )) {
        for (const line of maker.linesOf({ ...found, cursor: [at, ...found.cursor] })) {
          if (found.isUncertain === true) uncertain++;
          yield line;
        }
      }
      report(context, source, salvage);
    }
  });
  reportUndecodable(context, maker);
  note(
    context,
    `salvaged ${counted(output.messages, 'message')}; ${counted(uncertain, 'of them is', 'of them are')} uncertain`,
  );
}

function report(
  context: Context,
  { name, faults }: LogSource,
  { gaps, gapCount, batches, openTransactions }: Salvage,
): void {
  for (const gap of gaps) noteFailure(context, `${name}: ${describeGap(gap)}`);
  if (gapCount > gaps.length) note(context, `${name}: ${counted(gapCount - gaps.length, 'more gap')}`);
  for (const fault of faults.list()) noteFailure(context, fault);
  if (batches.lostMessages > 0)
    noteFailure(
      context,
      `${name}: ${counted(batches.lostMessages, 'message was', 'messages were')} delivered later, but the bytes are lost`,
    );
  if (openTransactions > 0)
    note(
      context,
      `${name}: ${counted(openTransactions, 'half message is', 'half messages are')} left out: no outcome is recorded`,
    );
}
