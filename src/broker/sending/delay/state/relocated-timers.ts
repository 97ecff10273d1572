import type { PlacedReferences } from '../../../state/state-table.ts';
import type { DeliveryReference } from '../../references/state/delivery.ts';

/** Numbers for each unit in a command that relocates it: its position, the position of its batch, its due time. */
const UNIT_FIELDS = 3;

/** Consecutive messages of a relocated unit, which wait as one reference from now on. */
export interface RelocatedSlice {
  readonly reference: DeliveryReference;
  /** Position of the reference. */
  readonly at: number;
  /** Index that its first message had in the unit's batch. */
  readonly first: number;
}

/**
 * The timer of a delayed batch that retention relocates to the log's head. Its messages then wait there as references,
 * so that the old segment can be deleted.
 */
export interface RelocatedTimer {
  /** Position of the batch or reference that has waited so far. */
  readonly position: number;
  /** Position of the batch with the messages. */
  readonly batch: number;
  readonly dueMs: number;
  /** In the order of their messages. A message of the unit that is in no part was cancelled. */
  readonly parts: RelocatedSlice[];
}

/**
 * `units` has UNIT_FIELDS numbers for each unit. Cancelled messages can split a unit into several references, so
 * `slices` has two numbers for each reference of the entry: the index of its unit in the command, and
 * `RelocatedSlice.first`. Without `slices`, each unit has one reference.
 */
interface RelocateCommand {
  readonly units: readonly number[];
  readonly slices?: readonly number[];
}

/**
 * Pairs the units of a relocating command with the references of its entry, for apply (`timers.ts`).
 * @returns null if the references do not match the units
 */
export function relocatedTimersOf(
  { units, slices }: RelocateCommand,
  placed: PlacedReferences,
): RelocatedTimer[] | null {
  const { references } = placed;
  const isMatch =
    slices === undefined ? units.length === UNIT_FIELDS * references.length : slices.length === 2 * references.length;
  if (!isMatch || units.length % UNIT_FIELDS !== 0) return null;

  const relocated: RelocatedTimer[] = [];
  for (let at = 0; at < units.length; at += UNIT_FIELDS) {
    const [position, batch, dueMs] = units.slice(at, at + UNIT_FIELDS) as [number, number, number];
    relocated.push({ position, batch, dueMs, parts: [] });
  }

  for (const [i, reference] of references.entries()) {
    const unit = relocated[slices?.[2 * i] ?? i];
    if (unit === undefined) return null;
    unit.parts.push({ reference, at: placed.referencePosition(i), first: slices?.[2 * i + 1] ?? 0 });
  }
  return relocated;
}
