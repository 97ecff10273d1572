import { type ResetOutcome, resetOffsets } from '../../client/admin/backlog.ts';
import { askAll } from '../../client/admin/every-group.ts';
import { isTransient } from '../../client/client-core.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import type { Actions, QueueMove, ResetPreview, ResetResult } from '../api/actions.ts';
import { ACTION_MS, ANSWER_MS, type Cluster } from '../cluster.ts';
import { failedGroups } from '../refusal.ts';
import type { Sources } from '../sources.ts';

/** Simultaneous requests to each broker group. */
const MOVES_AT_ONCE = 32;
/** The previous offset of a queue in which the group had never committed. */
const NONE = -1;
const PASSED = 'The group has passed this offset since the preview.';

export async function previewReset(
  { cluster, lists }: Sources,
  request: Actions['previewReset']['request'],
): Promise<ResetPreview> {
  const { group, topic, to, queue = {} } = request;
  const outcome = await resetOffsets(cluster, group, topic, to, { ...queue, dryRun: true }, ANSWER_MS);
  const members = (await lists.groups.get()).value.groups.get(group)?.members ?? 0;
  const queues = outcome.queues.map(previewOf);
  const sum = (field: 'repeats' | 'skips'): number => queues.reduce((total, each) => total + (each[field] ?? 0), 0);
  return {
    queues,
    repeats: sum('repeats'),
    skips: sum('skips'),
    members,
    failed: failedGroups(outcome.failed),
  };
}

const previewOf = ({
  brokerName,
  queueId,
  previous,
  offset,
  repeats,
  skips,
}: ResetOutcome['queues'][number]): ResetPreview['queues'][number] => ({
  brokerName,
  queueId,
  from: previous,
  to: offset,
  repeats,
  skips,
});

/** Moves the queues as the preview said, unless the group has moved on in a way that makes the plan wrong. */
export async function reset(
  { cluster, lists }: Sources,
  { group, topic, queues }: Actions['reset']['request'],
): Promise<ResetResult> {
  const restore: QueueMove[] = [];
  const kept: ResetResult['kept'][number][] = [];
  let atPlace = 0;
  const byGroup = Map.groupBy(queues, ({ brokerName }) => brokerName);
  const { failed } = await askAll([...byGroup.keys()], async (brokerName) => {
    const committed = await committedIn(cluster, brokerName, group, topic);
    const moves = (byGroup.get(brokerName) ?? []).filter((move) => {
      const { offset = null, doneAhead = 0 } = committed.get(move.queueId) ?? {};
      // A move to the committed offset itself repeats the jobs that are finished beyond it.
      if (offset === move.to && (doneAhead === 0 || move.from !== move.to)) {
        atPlace++;
        return false;
      }
      const reason = reasonToKeep(move, offset);
      if (reason !== null) kept.push({ brokerName, queueId: move.queueId, reason });
      return reason === null;
    });
    for (let at = 0; at < moves.length; at += MOVES_AT_ONCE) {
      const moved = moves.slice(at, at + MOVES_AT_ONCE).map(async ({ queueId, to }) => {
        try {
          const { body } = await cluster.askLeader(
            brokerName,
            Op.groupResetOffset,
            { group, topic, queueId, offset: to },
            ACTION_MS,
          );
          restore.push({ brokerName, queueId, from: to, to: body.previous });
          atPlace++;
        } catch (error) {
          // The queue may have moved, and only the answer was lost. Without this, its earlier offset would be lost,
          // too.
          const isUnknown = error instanceof LedgerError && isTransient(error);
          if (isUnknown) restore.push({ brokerName, queueId, from: to, to: committed.get(queueId)?.offset ?? NONE });
          throw error;
        }
      });
      // Wait for all, so that `restore` has each queue that moved, also if one failed.
      for (const each of await Promise.allSettled(moved)) if (each.status === 'rejected') throw each.reason;
    }
  });
  lists.groups.forget();
  return {
    moved: atPlace,
    restore: restore.filter(({ from, to }) => to > NONE && to !== from),
    kept,
    failed: failedGroups(failed),
  };
}

/** @returns why the queue must stay where it is; null if it can move */
function reasonToKeep({ from, to }: QueueMove, committed: number | null): string | null {
  if (committed === null || committed === from) return null;
  // The preview had no offset to compare with, so it said nothing of repeats.
  if (from === null) return committed > to ? PASSED : null;
  if (committed < from) return 'Its offset was moved back since the preview.';
  // The group went on. A move back still repeats what the preview said, and a little more.
  return to > from && committed > to ? PASSED : null;
}

interface Committed {
  readonly offset: number;
  readonly doneAhead: number;
}

async function committedIn(
  cluster: Cluster,
  brokerName: string,
  group: string,
  topic: string,
): Promise<ReadonlyMap<number, Committed>> {
  try {
    const { body } = await cluster.askLeader(brokerName, Op.groupLag, { group, topic }, ACTION_MS);
    return new Map(
      body.queues.flatMap(({ queueId, committedOffset: offset, doneAhead = 0 }) =>
        offset < 0 ? [] : [[queueId, { offset, doneAhead }]],
      ),
    );
  } catch (error) {
    if (error instanceof LedgerError && error.code === 'GROUP_NOT_FOUND') return new Map();
    throw error;
  }
}
