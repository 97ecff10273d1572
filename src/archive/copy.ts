import { type ObjectStore, StoreError } from '../io/object-store.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import { History } from './history.ts';
import { type Chunk, chunkName } from './names.ts';
import { readAhead, shareOfChunk } from './read-ahead.ts';
import { groupsIn } from './read-log.ts';
import { isWithin, type RestorePlan } from './restore/plan.ts';
import { surveyOf } from './restore-points.ts';

/**
 * Copies and verifies what a restore by this plan reads. Skips objects that the target has, so that an interrupted copy
 * can be continued. Rejects with a StoreError.
 * @returns the copy
 */
export async function copyHistory(
  source: History,
  plan: RestorePlan,
  target: ObjectStore,
  onCopied: (position: number) => void,
): Promise<History> {
  const copy = new History(target, source.place, source.info);
  await copy.putInfo();
  // First, so that an incomplete copy shows its missing end. It is never fresh: no broker writes here.
  const status = await source.status();
  const known = await copy.status();
  const { lastIndex, endPosition, untilMs: completeUntilMs } = plan;
  const { term = source.info.term, groups = [] } = status ?? {};
  const own = {
    lastIndex,
    endPosition,
    completeUntilMs,
    freshUntilMs: 0,
    term: Math.max(term, known?.term ?? 0),
    groups,
  };
  if (known === null) await copy.putStatus(own);
  else if (completeUntilMs > known.completeUntilMs && lastIndex >= known.lastIndex) {
    // The log between two copied times is left out on purpose.
    if (known.endPosition < plan.start)
      await copy.putGap({ fromPosition: known.endPosition, toPosition: plan.start + BLOCK_BYTES });
    await copy.addStatus(own, completeUntilMs);
  }
  const copyChunk = async (chunk: Chunk): Promise<void> => {
    const bytes = await source.chunk(chunk);
    groupsIn(source, chunk, bytes);
    await copy.putChunk(chunk, bytes);
  };
  for await (const { base, hasSnapshot, chunks } of source.segments(plan.start)) {
    if (base >= endPosition) break;
    const present = await copy.segment(base);
    const names = new Set(present.chunks.map(chunkName));
    if (hasSnapshot && !present.hasSnapshot) await copy.putSnapshot(await source.snapshot(base));
    const missing = chunks.filter((chunk) => chunk.lastIndex <= lastIndex && !names.has(chunkName(chunk)));
    for await (const [chunk] of readAhead(missing, shareOfChunk, copyChunk)) onCopied(chunk.endPosition);
  }
  if (!isWithin((await surveyOf(copy)).ranges, completeUntilMs))
    throw new StoreError(`${copy.url} is incomplete: objects were deleted during the copy. Repeat the command`);
  return copy;
}
