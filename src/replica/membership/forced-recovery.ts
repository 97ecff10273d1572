import type { Disk } from '../../io/disk.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { GroupMembership, Member, Memberships } from './membership.ts';

/** Path of the note in the data directory. */
export const RECOVER_NOTE = 'raft/recover';

/**
 * An operator's decision that a majority is lost for good and this replica continues alone. Written offline, carried
 * out at the next start.
 */
export interface RecoverNote {
  /** The author of the decision, and why it was made. Logged at the start that carries it out. */
  readonly reason: string;
  /** New messages get the offsets of lost ones. */
  readonly keepsOffsets?: boolean;
}

/** Resolves when the note is durable. The replica must not be running. */
export async function writeRecoverNote(disk: Disk, dataDirectory: string, note: RecoverNote): Promise<void> {
  await disk.mkdir(`${dataDirectory}/raft`);
  const path = `${dataDirectory}/${RECOVER_NOTE}`;
  await disk.remove(path);

  const file = await disk.open(path, { access: 'readwrite', create: true });
  try {
    await file.write(new TextEncoder().encode(JSON.stringify(note)), 0);
    await file.sync();
  } finally {
    await file.close();
  }

  await disk.syncDirectory(`${dataDirectory}/raft`);
}

/** @returns null when there is no note, or only a part of one: its writer was never told that it is durable */
export async function readRecoverNote(disk: Disk, dataDirectory: string): Promise<RecoverNote | null> {
  const path = `${dataDirectory}/${RECOVER_NOTE}`;
  if (!(await disk.exists(path))) return null;

  const file = await disk.open(path, { access: 'read' });
  try {
    const bytes = new Uint8Array(await file.sizeBytes());
    await file.read(bytes, 0);

    const text = new TextDecoder().decode(bytes);
    const { reason, keepsOffsets }: Record<string, unknown> = JSON.parse(text) ?? {};
    if (typeof reason !== 'string') return null;
    return { reason, ...(keepsOffsets === true && { keepsOffsets }) };
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  } finally {
    await file.close();
  }
}

export async function removeRecoverNote(disk: Disk, dataDirectory: string): Promise<void> {
  await disk.remove(`${dataDirectory}/${RECOVER_NOTE}`);
  await disk.syncDirectory(`${dataDirectory}/raft`);
}

/**
 * Lets the group's setting decide instead of an operator (docs/internals/decisions/0017-on-majority-loss.md): writes
 * the same note and ends the process.
 */
export function majorityLossOf(
  settings: { onMajorityLoss: string; majorityLossGraceMs: number; dataDir: string },
  disk: Disk,
  failed: (error: unknown) => void,
): { readonly majorityLoss?: { readonly graceMs: number; lost(reason: string): void } } {
  const { onMajorityLoss, majorityLossGraceMs, dataDir } = settings;
  if (onMajorityLoss !== 'recover') return {};

  const lost = (reason: string): void => {
    writeRecoverNote(disk, dataDir, { reason }).then(
      () => failed(new Error(`${reason}: this replica stops, and continues alone at its next start`)),
      failed,
    );
  };

  return { majorityLoss: { graceMs: majorityLossGraceMs, lost } };
}

/**
 * The membership after the decision: this replica alone, in a new epoch, which shows that the others were left behind
 * when they come back. Replicas that come back with empty directories are added again, and so are those that were about
 * to join.
 */
function recoveredMembership(before: GroupMembership, own: Member): GroupMembership {
  const { voters, learners, replacing } = before;
  const isNamed = (id: number): boolean => [voters, learners, replacing].some((ids) => ids.includes(id));
  const others = before.members.filter(({ replicaId }) => replicaId !== own.replicaId && isNamed(replicaId));

  return {
    voters: [own.replicaId],
    learners: [],
    outgoing: null,
    members: [own, ...others].sort((a, b) => a.replicaId - b.replicaId),
    replacing: others.map(({ replicaId }) => replicaId),
    epoch: before.epoch + 1,
  };
}

/** The membership that Raft starts with after an operator's decision. */
export function forcedMembership(
  note: RecoverNote,
  own: Member,
  lastIndex: number,
  known: Memberships,
  onEvent: ReportEvent,
): Memberships {
  const newest = known.laterMemberships?.at(-1)?.membership ?? known.membership;
  const membership = recoveredMembership(newest as GroupMembership, own);

  onEvent('membership forced', {
    reason: note.reason,
    epoch: membership.epoch,
    leftBehind: membership.replacing.join(','),
  });
  return { membership, membershipIndex: lastIndex, laterMemberships: [] };
}
