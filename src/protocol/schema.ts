import { LedgerError } from './errors.ts';

/**
 * Checks a decoded value and returns it as a T, or throws LedgerError BAD_REQUEST naming the field. Unknown fields of a
 * map are dropped, so that a newer peer may send more.
 */
export interface Schema<T> extends HasOffsets<T> {
  (value: unknown, name: string): T;
}

/** See offset-fields.ts. */
export type OffsetKind = 'message' | 'boundary';
/** The queue of an offset, as far as the maps around it name it. */
export interface OffsetScope {
  readonly group?: string | undefined;
  readonly topic?: string | undefined;
  readonly queueId?: number | undefined;
}
export type OffsetChange = (offset: number, kind: OffsetKind, scope: OffsetScope) => number;

export interface HasOffsets<T> {
  /** Copies a value with other queue offsets. Missing: it has none. */
  mapOffsets?(value: T, change: OffsetChange, scope: OffsetScope): T;
}

export function withOffsets<T>(
  check: (value: unknown, name: string) => T,
  mapOffsets: HasOffsets<T>['mapOffsets'],
): Schema<T> {
  return mapOffsets === undefined ? check : Object.assign(check, { mapOffsets });
}

/** Maximum number of elements of a list in a header. */
export const MAX_LIST = 65_536;
/** Maximum length of a string in UTF-16 units, unless the field has a lower limit. */
export const MAX_TEXT = 4_096;

export function badField(name: string): LedgerError {
  return new LedgerError('BAD_REQUEST', `field ${name} is missing or not valid`);
}

export function int(min: number, max: number): Schema<number> {
  return (value, name) => {
    if (typeof value !== 'number' || !Number.isInteger(value) || value < min || value > max) throw badField(name);
    return value;
  };
}
export const u16 = int(0, 0xffff);
export const u32 = int(0, 0xffff_ffff);
export const u53 = int(0, Number.MAX_SAFE_INTEGER);
/** −1 stands for "none". */
export const u53OrNone = int(-1, Number.MAX_SAFE_INTEGER);

export const bool: Schema<boolean> = (value, name) => {
  if (typeof value !== 'boolean') throw badField(name);
  return value;
};

/**
 * Rejects texts that begin with a byte order mark. msgpackr drops or preserves it depending on whether its optional
 * native part is installed, so replicas would read different names.
 */
export function textUpTo(max: number): Schema<string> {
  return (value, name) => {
    if (typeof value !== 'string' || value.length > max || value.startsWith('\uFEFF')) throw badField(name);
    return value;
  };
}
export const text = textUpTo(MAX_TEXT);

export function oneOf<T extends string>(...choices: readonly T[]): Schema<T> {
  return (value, name) => {
    if (!choices.includes(value as T)) throw badField(name);
    return value as T;
  };
}

export function list<T>(item: Schema<T>, max = MAX_LIST): Schema<readonly T[]> {
  const check: Schema<readonly T[]> = (value, name) => {
    if (!Array.isArray(value) || value.length > max) throw badField(name);
    return value.map((each) => item(each, name));
  };
  const { mapOffsets } = item;
  return withOffsets(
    check,
    mapOffsets && ((items, change, scope) => items.map((each) => mapOffsets(each, change, scope))),
  );
}

/** A list in a frame from a broker that may have an element for each of its queues, which can be more than MAX_LIST. */
export function longList<T>(item: Schema<T>): Schema<readonly T[]> {
  return list(item, Number.POSITIVE_INFINITY);
}

export function nullable<T>(inner: Schema<T>): Schema<T | null> {
  const check: Schema<T | null> = (value, name) => (value === null ? null : inner(value, name));
  const { mapOffsets } = inner;
  return withOffsets(
    check,
    mapOffsets && ((value, change, scope) => (value === null ? null : mapOffsets(value, change, scope))),
  );
}

/** A field of a map that may be missing. */
export interface Optional<T> {
  readonly optional: Schema<T>;
}
export function optional<T>(schema: Schema<T>): Optional<T> {
  return { optional: schema };
}

type Field = Schema<unknown> | Optional<unknown>;
type FieldValue<F> = F extends Optional<infer T> ? T : F extends Schema<infer T> ? T : never;
/** The type of a map with these fields, their comments included. */
export type MapOf<F> = {
  readonly [K in keyof F as F[K] extends Optional<unknown> ? never : K]: FieldValue<F[K]>;
} & {
  readonly [K in keyof F as F[K] extends Optional<unknown> ? K : never]?: FieldValue<F[K]>;
};
/** The type that a schema checks for. */
export type Value<S> = S extends Schema<infer T> ? T : never;

/** A map with these fields. An optional one that is null counts as missing. */
export function map<const F extends Readonly<Record<string, Field>>>(fields: F): Schema<MapOf<F>> {
  const entries = Object.entries(fields).map(([key, field]) =>
    typeof field === 'function'
      ? { key, schema: field, isOptional: false }
      : { key, schema: field.optional, isOptional: true },
  );
  const check: Schema<MapOf<F>> = (value, name) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) throw badField(name);
    const source = value as Record<string, unknown>;
    const result: Record<string, unknown> = {};
    for (const { key, schema, isOptional } of entries) {
      const field = Object.hasOwn(source, key) ? source[key] : undefined;
      if ((field === undefined || field === null) && isOptional) continue;
      result[key] = schema(field, `${name}.${key}`);
    }
    return result as MapOf<F>;
  };
  return withOffsets(check, offsetsOfFields(entries));
}

function offsetsOfFields<T>(
  all: readonly { readonly key: string; readonly schema: Schema<unknown> }[],
): HasOffsets<T>['mapOffsets'] {
  const fields = all.flatMap(({ key, schema: { mapOffsets } }) =>
    mapOffsets === undefined ? [] : [{ key, mapOffsets }],
  );
  if (fields.length === 0) return undefined;

  return (value, change, outer) => {
    const { group = outer.group, topic = outer.topic, queueId = outer.queueId } = value as OffsetScope;
    const scope = { group, topic, queueId };
    const copy = { ...value } as Record<string, unknown>;
    for (const { key, mapOffsets } of fields) if (copy[key] != null) copy[key] = mapOffsets(copy[key], change, scope);
    return copy as T;
  };
}
