/**
 * Definitions of the replicated commands. The log has the number of a command and its fields in order, so these never
 * change. A command that needs other fields gets a definition of its own, with another number and level.
 */

/**
 * The type of a field. Nothing checks it at run time: a command was checked before it was proposed, and the log has its
 * checksum.
 */
export interface Field<T> {
  readonly type?: T;
}
export function field<T>(): Field<T> {
  return {};
}
export const text = field<string>();
export const number = field<number>();
export const flag = field<boolean>();

/** An offset of a consumer group in one queue. */
export interface GroupOffset {
  readonly group: string;
  readonly topicId: number;
  readonly queueId: number;
  readonly offset: number;
}

/** What the leader must know about a command before it is applied. None of this is in the log. */
export interface CommandTraits<C = never> {
  /**
   * Decides when full disks refuse the command (`storage/retention/disk-guard.ts`). `new`: it begins work that writes
   * more entries. `due`: it delivers delayed messages. `running`: running consumers write it again and again. A command
   * without this trait is never refused.
   */
  readonly work?: 'new' | 'due' | 'running';
  /**
   * For a command that can move a group back to messages that it has consumed: the offsets to which it may do so. While
   * the command is in flight, retention must not count these messages as consumed (`storage/retention/rewinds.ts`).
   */
  readonly readsFrom?: 'anywhere' | ((command: C) => readonly GroupOffset[]);
}

export interface CommandDefinition<F = Readonly<Record<string, Field<unknown>>>> extends CommandTraits {
  readonly number: number;
  /** The feature level that every replica must have before the command may be proposed. */
  readonly level: number;
  /** In the order in which they are encoded in the log. */
  readonly fields: F;
}

/**
 * Defines a command.
 * @param number identifies the command in the log, and is never reused
 */
export function command<const F extends Readonly<Record<string, Field<unknown>>>>(
  number: number,
  level: number,
  fields: F,
  traits: CommandTraits<{ readonly [N in keyof F]: ValueOf<F[N]> }> = {},
): CommandDefinition<F> {
  return { number, level, fields, ...traits };
}

type ValueOf<F> = F extends Field<infer T> ? T : never;
/** The command `K` of a set of definitions; a union if `K` is one. */
export type CommandIn<S, K extends keyof S> = K extends keyof S
  ? { readonly type: K } & (S[K] extends CommandDefinition<infer F>
      ? { readonly [N in keyof F]: ValueOf<F[N]> }
      : never)
  : never;
/** Every command of a set of definitions. */
export type CommandsIn<S> = { readonly [K in keyof S]: CommandIn<S, K> }[keyof S];
