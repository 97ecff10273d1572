import type { History } from '../../archive/history.ts';
import { isKnownGap } from '../../archive/names.ts';
import { counted } from '../../base/counted.ts';
import { messagesIn } from '../../protocol/operations/topics.ts';
import { ArchiveSource } from '../../reader/archive-source.ts';
import { inspect, type LogReport, type Stretch } from '../../reader/inspect.ts';
import { describeGap } from '../../reader/log-replay.ts';
import type { SegmentFile } from '../../reader/source.ts';
import { type Context, Exit } from '../context.ts';
import type { SourceFlags } from '../input/source-flags.ts';
import { noteFailure } from '../output/failure.ts';
import { type Cell, formatFields, formatTable, write, writeJson } from '../output/output.ts';
import { describeMissingGroup, openSources, showingProgress } from './sources.ts';

export interface InspectFlags extends SourceFlags {
  readonly json?: boolean;
}

export async function inspectSource(context: Context, given: string, flags: InspectFlags): Promise<void> {
  using sources = await openSources(context, given, flags, { flag: 'the source' });
  for (const name of sources.missingGroups) noteFailure(context, describeMissingGroup(name));
  const logs: LogReport[] = [];
  for (const source of sources.all) logs.push(await inspect(source, showingProgress(context, source)));
  if (flags.json) writeJson(context, { logs });
  else write(context, logs.map(formatReport).join('\n'));
  if (logs.some(({ gaps, faults }) => gaps.length + faults.length > 0)) context.exit = Exit.failed;
}

/** For `archive verify --deep`. */
export async function replayHistory(
  context: Context,
  history: History,
): Promise<{ comparedSnapshots: number; problems: string[] }> {
  const source = await ArchiveSource.open(history);
  const { comparedSnapshots, gaps, faults } = await inspect(source, showingProgress(context, source));
  const known = await history.knownGaps();
  const lost = gaps.filter((gap) => gap.fromPosition === gap.toPosition || !isKnownGap(known, gap));
  return { comparedSnapshots, problems: [...lost.map((gap) => `${source.name}: ${describeGap(gap)}`), ...faults] };
}

function formatReport({
  source,
  brokerName,
  segments,
  terms,
  uncertainEntries,
  state,
  comparedSnapshots,
  gaps,
  faults,
}: LogReport): string {
  const columns = ['first index', 'last index', 'from', 'to', 'bytes'];
  const time = (ms: number): string => new Date(ms).toISOString();
  const cells = ({ firstIndex, lastIndex, fromMs, toMs, sizeBytes }: Stretch): Cell[] => [
    firstIndex,
    lastIndex,
    time(fromMs),
    time(toMs),
    sizeBytes,
  ];
  const topics = state.topics.map(({ topic, incarnation, queues, shift = 0 }) => {
    const deleted = queues.reduce((sum, queue) => sum + (queue.minOffset - shift) + (queue.deleted ?? 0), 0);
    return [topic, incarnation, queues.length, messagesIn(queues), deleted];
  });
  const hasFiles = segments.some(({ fileBytes }) => fileBytes !== undefined);
  const fileCells = ({ fileBytes, compressed }: Partial<SegmentFile>): Cell[] =>
    fileBytes === undefined ? [] : [fileBytes, compressed === true ? 'yes' : 'no'];
  const damage = [...gaps.map(describeGap), ...faults];
  const fields: [string, string][] = [
    ['source', source],
    ['broker group', brokerName],
    [
      'state',
      `at index ${state.index}, feature level ${state.featureLevel}, digest ${state.digest}; ${counted(comparedSnapshots, 'snapshot agrees', 'snapshots agree')}`,
    ],
    [
      'uncertain',
      `${counted(uncertainEntries, 'entry at the end is', 'entries at the end are')} not known to be committed; a few are normal`,
    ],
    ['consumer groups', String(state.consumerGroups)],
    ['open transactions', String(state.openTransactions)],
    ...(damage.length === 0 ? ['none'] : damage).map((text): [string, string] => ['damage', text]),
  ];
  return [
    formatFields(fields, 19),
    formatTable(
      ['segment', ...columns, ...(hasFiles ? ['file bytes', 'compressed'] : [])],
      segments.map((segment) => [segment.base, ...cells(segment), ...fileCells(segment)]),
    ),
    formatTable(
      ['term', ...columns],
      terms.map((term) => [term.term, ...cells(term)]),
    ),
    formatTable(['topic', 'incarnation', 'queues', 'messages', 'expired'], topics),
  ].join('\n');
}
