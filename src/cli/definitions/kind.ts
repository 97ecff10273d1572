import type { FailedGroup, GroupOutcome } from '../../client/admin/every-group.ts';
import type { Field } from '../../client/options/field.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { AdminSession } from '../connection/admin-session.ts';
import type { Outlook } from './outlook.ts';

/** The cluster that definitions are compared with, and what the command line allows. */
export interface Target {
  readonly session: AdminSession;
  readonly outlook: Outlook;
  /** The user that the command is logged in as. */
  readonly caller: string | undefined;
  /** Data may be deleted. */
  readonly isForced: boolean;
  /** A topic may have more queues than the file names. */
  readonly keepsQueues: boolean;
  /** Whether the file has a definition. @param name as Kind.nameOf() gives it */
  defines(name: string): boolean;
  /**
   * Whether the file has a job queue in this topic, even if `--only` leaves that section out. An export has all, or
   * none.
   */
  isJobQueue(topic: string): boolean;
  /** Reads a secret that the file refers to. @throws LedgerError */
  secret(reference: {
    readonly file?: string | undefined;
    readonly variable?: string | undefined;
  }): Promise<string | undefined>;
  warn(text: string): void;
}

/** Something that the cluster has. */
export interface Existing<T> {
  /** As the file would define it. */
  readonly definition: T;
  /** Not all broker groups have this definition. */
  readonly isUneven: boolean;
  /** It stays if the file does not name it, also with --prune. */
  readonly isKept?: boolean;
}

/** Makes one change. Safe to repeat. */
export type Action = () => Promise<void>;

/**
 * One section of a file of definitions. To add one, write a file in kinds/ and list it in kinds.ts.
 *
 * put() and remove() only check the change and return its action, so that a file is validated completely before
 * anything is changed. They throw a LedgerError for each refusal that can be known, also if it follows from an earlier
 * change of the file (outlook.ts).
 */
export interface Kind<T extends object = object, E extends Existing<T> = Existing<T>> {
  /** Key of the section, a plural. */
  readonly section: string;
  /** Checks an entry of the file, and fills in its defaults. */
  readonly entry: Pick<Field<T>, 'read'>;
  /** Identifies an entry and names it in messages: "topic orders". */
  nameOf(definition: T): string;
  /** @throws if a broker group does not answer */
  list(target: Target): Promise<readonly E[]>;
  /** Describes what differs. Default: changedFields(). */
  differences?(wanted: T, existing: E, target: Target): readonly string[] | Promise<readonly string[]>;
  /** @param existing undefined: it is created */
  put(wanted: T, existing: E | undefined, target: Target): Action | Promise<Action>;
  remove(existing: E, target: Target): Action;
}

/** Such as `perm: "r" → "rw"`. */
export function changedFields(wanted: object, existing: object): string[] {
  const now = new Map(Object.entries(existing));
  const then = new Map(Object.entries(wanted));
  return [...new Set([...now.keys(), ...then.keys()])].flatMap((name) => {
    const from = JSON.stringify(now.get(name)) ?? 'none';
    const to = JSON.stringify(then.get(name)) ?? 'none';
    return from === to ? [] : [`${name}: ${from} → ${to}`];
  });
}

export const invalid = (text: string): LedgerError => new LedgerError('BAD_REQUEST', text);

/** Refuses an update that can cost messages. No other change of the file depends on it. */
export class NeedsForce extends LedgerError {
  constructor(text: string) {
    super('BAD_REQUEST', text);
  }
}

/** @throws LedgerError of the first broker group that failed */
export function needAll<T extends { readonly failed: readonly FailedGroup[] }>(outcome: T): T {
  const [first] = outcome.failed;
  if (first === undefined) return outcome;
  throw new LedgerError(first.error.code, `broker group ${first.brokerName}: ${first.error.detail}`);
}

/** Merges the settings that each broker group stores by itself. @param found one for each group that has it */
export function acrossGroups<T>(
  found: readonly T[],
  outcome: GroupOutcome,
  nameOf: (definition: T) => string,
): Existing<T>[] {
  const groups = needAll(outcome).done.length;
  return [...Map.groupBy(found, nameOf).values()].map((all) => ({
    definition: all[0] as T,
    isUneven: all.length < groups || new Set(all.map((each) => JSON.stringify(each))).size > 1,
  }));
}
