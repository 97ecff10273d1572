import { LedgerError } from '../../protocol/errors.ts';
import { refuseAll, type Section } from './file.ts';
import { type Action, changedFields, type Existing, type Kind, NeedsForce, type Target } from './kind.ts';

/** A difference between the file and the cluster. */
export interface Change {
  readonly action: 'create' | 'update' | 'delete';
  readonly name: string;
  readonly differences: readonly string[];
  /** @throws LedgerError if the change is not allowed */
  check(): Action | Promise<Action>;
}

/** What the cluster has of a kind, sorted by name. */
export async function existingOf(kind: Kind, target: Target): Promise<Map<string, Existing<object>>> {
  const all = await kind.list(target).catch((error: unknown) => {
    if (!(error instanceof LedgerError) || error.code !== 'NO_PERMISSION') throw error;
    throw new LedgerError(error.code, `${kind.section}: ${error.detail}; --only names the sections to use`);
  });
  return new Map(all.map((each) => [kind.nameOf(each.definition), each] as const).sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** All differences; the deletions come last. @throws CommandError (usage) if a secret cannot be read */
export async function changesOf(sections: readonly Section[], target: Target): Promise<Change[]> {
  const changes: Change[] = [];
  let deletions: Change[] = [];
  const problems: string[] = [];
  for (const { kind, wanted } of sections) {
    const all = await existingOf(kind, target);
    for (const [name, definition] of wanted) {
      const existing = all.get(name);
      const check = (): Action | Promise<Action> => kind.put(definition, existing, target);
      if (existing === undefined) {
        changes.push({ action: 'create', name, differences: [], check });
        continue;
      }
      const fields = await collecting(problems, name, async () => kind.differences?.(definition, existing, target));
      const differences = [...(fields ?? changedFields(definition, existing.definition))];
      if (existing.isUneven) differences.push('broker groups differ');
      if (differences.length > 0) changes.push({ action: 'update', name, differences, check });
    }
    const extra = [...all].filter(([name, { isKept }]) => !wanted.has(name) && isKept !== true);
    deletions = [
      ...extra.map(
        ([name, existing]): Change => ({
          action: 'delete',
          name,
          differences: [],
          check: () => kind.remove(existing, target),
        }),
      ),
      ...deletions,
    ];
  }
  refuseAll(problems);
  return [...changes, ...deletions];
}

export interface Plan {
  readonly actions: ReadonlyMap<Change, Action>;
  /** The changes that are left out, with their reasons. */
  readonly skipped: readonly string[];
}

/**
 * @param isPartial skips the updates that need --force
 * @throws CommandError (usage) with all changes that are not allowed
 */
export async function checkAll(changes: readonly Change[], isPartial: boolean): Promise<Plan> {
  const problems: string[] = [];
  const skipped: string[] = [];
  const actions = new Map<Change, Action>();
  for (const change of changes) {
    await collecting(problems, change.name, async () => {
      try {
        actions.set(change, await change.check());
      } catch (error) {
        if (!isPartial || !(error instanceof NeedsForce)) throw error;
        skipped.push(`${change.name}: ${error.detail}`);
      }
    });
  }
  refuseAll(problems);
  return { actions, skipped };
}

async function collecting<T>(problems: string[], name: string, work: () => Promise<T>): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof LedgerError) || error.code !== 'BAD_REQUEST') throw error;
    problems.push(`${name}: ${error.detail}`);
    return undefined;
  }
}
