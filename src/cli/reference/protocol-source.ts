/**
 * Reads the protocol's schemas, with their comments, from the source. At run time a schema is only a function that
 * checks a value. So this file evaluates each definition again, with combinators that describe a value instead.
 */
import { globSync, readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';

export interface Type {
  /** In the notation of docs/internals/protocol.md. */
  readonly text: string;
  readonly isOptional?: boolean;
  /** Of a map, or of the maps in a list. */
  readonly fields?: readonly Field[];
  /** The comment of the constant that defines it. */
  readonly comment?: string;
}

export interface Field {
  readonly name: string;
  readonly type: Type;
  readonly comment: string;
}

const DIRECTORY = join(import.meta.dirname, '../../protocol');
const COMMENT = /\/\*\*((?:(?!\*\/)[\s\S])*)\*\//g;
const figure = (value: number): string => value.toLocaleString('en-US').replace('-', '−');
const list = ({ text, fields = [] }: Type, max?: number): Type => ({
  text: `[${text}]${max === undefined ? '' : ` ≤ ${figure(max)}`}`,
  fields,
});

/** These replace the constants of the same names in src/protocol. */
const COMBINATORS: Readonly<Record<string, unknown>> = {
  ...Object.fromEntries(['u16', 'u32', 'u53', 'bool', 'text', 'name'].map((text) => [text, { text }])),
  u53OrNone: { text: 'u53 or −1' },
  messageOffset: { text: 'offset' },
  boundaryOffset: { text: 'offset' },
  messageOffsetOrNone: { text: 'offset or −1' },
  boundaryOffsetOrNone: { text: 'offset or −1' },
  int: (min: number, max: number) => ({ text: min < -1 ? 'integer' : `${figure(min)}…${figure(max)}` }),
  textUpTo: (max: number) => ({ text: `text ≤ ${figure(max)}` }),
  oneOf: (...choices: string[]) => ({ text: choices.map((choice) => `"${choice}"`).join(', ') }),
  list,
  longList: list,
  nullable: (type: Type) => ({ ...type, text: `${type.text} or nil` }),
  optional: (type: Type) => ({ ...type, isOptional: true }),
  map: (fields: object) => ({ text: Object.keys(fields).length === 0 ? '{}' : 'map', fields: fieldsOf(fields) }),
  withOffsets: (type: Type) => type,
  codecOf: (type: Type) => type,
  operation: (_: number, definition: object) => definition,
};

/** Schemas that are written as code, each with an expression that describes it. */
const HAND_WRITTEN: Readonly<Record<string, string>> = {
  request: '{ text: "flat" }',
  response: '{ text: "flat" }',
  flatOutcomes: '{ text: "flat" }',
  noResponse: '{ text: "none" }',
  measured: '{ text: "number" }',
  silence: '{ text: "number" }',
  eitherBatches: 'namedBatches',
  listedTopic: 'topicDescription',
  outcomesRequest: 'outcomesBody',
};

export const readProtocolFile = (path: string): string => readFileSync(join(DIRECTORY, path), 'utf8');
const FILES = globSync('**/*.ts', { cwd: DIRECTORY }).sort().map(readProtocolFile);

/** Evaluates the constant `name` of the file with the text `from`, or else the exported constant of that name. */
export function definitionOf(name: string, from = ''): Type {
  const file = sourceOf(name, from);
  if (file === undefined) throw new Error(`src/protocol has no constant ${name}; add it to COMBINATORS`);
  const pattern = `^(?:${COMMENT.source}\\n)?(?:export )?(const ${name}\\b[^]*?;)\\n(?! |\\}|\\))`;
  const [, comment = '', declaration = ''] = new RegExp(pattern, 'm').exec(file) ?? [];
  const typeComment = new RegExp(`${COMMENT.source}\\nexport type \\w+ = Value<typeof ${name}>`).exec(file)?.[1] ?? '';

  // A comment inside the expression becomes a property before its field, where fieldsOf() finds it.
  const expression = (HAND_WRITTEN[name] ?? stripTypeScriptTypes(declaration).replace(/^[^=]*=|;$/g, '')).replace(
    COMMENT,
    (_, text: string, at: number) => `"// ${name} ${at}": ${JSON.stringify(prose(text, file))},`,
  );
  const scope = new Proxy(COMBINATORS, {
    has: (_, key) => !(key in globalThis) || key in COMBINATORS,
    get: (_, key) => (typeof key === 'string' ? (COMBINATORS[key] ?? definitionOf(key, file)) : undefined),
  });
  const value = runInNewContext(`with (scope) (${expression})`, { scope });

  const meaning = prose(`${comment} ${typeComment}`, file);
  const isDescribed = meaning !== '' && (value.text !== undefined || value.answeredBy !== undefined);
  return isDescribed ? { ...value, comment: meaning } : value;
}

function sourceOf(name: string, from: string): string | undefined {
  if (new RegExp(`^(export )?const ${name}\\b`, 'm').test(from)) return from;
  const exported = new RegExp(`^export const ${name}\\b`, 'm');
  return FILES.find((file) => exported.test(file));
}

/** The properties of an evaluated object, each with the comment that stood before it. */
export function fieldsOf(object: object): Field[] {
  const entries = Object.entries(object);
  return entries.flatMap(([name, type], at) => {
    const [keyBefore = '', comment] = entries[at - 1] ?? [];
    return name.startsWith('//') ? [] : [{ name, type, comment: keyBefore.startsWith('//') ? comment : '' }];
  });
}

/** A comment as one line. Readers of the page cannot look up a constant, so they get its value. */
function prose(comment: string, file: string): string {
  const withValue = (name: string): string => {
    const value: unknown = sourceOf(name, file) === undefined ? name : definitionOf(name, file);
    return typeof value === 'number' ? figure(value) : name;
  };
  return comment
    .replace(/\s*\n +\*?\s*/g, ' ')
    .replace(/\b[A-Z]+(?:_[A-Z]+)+\b/g, withValue)
    .trim();
}
