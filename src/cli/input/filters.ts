import { InvalidArgumentError } from 'commander';
import { messageFilter } from '../../client/consuming/message-filter.ts';
import { unquoted } from '../../config/parse-value.ts';
import type { LedgerError } from '../../protocol/errors.ts';
import type { Condition, Value } from '../../protocol/sql-filter/expression.ts';
import { parseExpression } from '../../protocol/sql-filter/parser.ts';
import type { Context } from '../context.ts';
import { note } from '../output/output.ts';

/** The subscription fields that --filter sets. */
export interface Filter {
  /** Tags. */
  readonly filter?: string;
  readonly sql?: string;
}

/** A tag between ||. Text with inner spaces, quotes, parentheses or comparison signs is SQL instead. */
const TAG = /^\s*[^\s'"()=<>]*\s*$/;
/** `paid, refunded`: the list syntax of other tools, which is rejected with advice. */
const LIST = /^\s*[^\s'"()=<>|,;]+(\s*[,;]\s*[^\s'"()=<>|,;]+)+\s*$/;
/** Likely misspellings of the reserved properties TAGS and KEYS: property names are case-sensitive. */
const RESERVED: Readonly<Record<string, string>> = { tag: 'TAGS', tags: 'TAGS', key: 'KEYS', keys: 'KEYS' };

/**
 * Parses words with || between them as tags, anything else as SQL92. For a tag of two words, write
 * `TAGS = 'two words'`. A valid expression that probably means something else is used as it is, with a warning.
 */
export function filterOption(context: Context): (text: string) => Filter {
  return (text) => {
    const filter = parseFilter(text);
    const warnings =
      filter.sql === undefined ? warningsAboutTags(filter.filter ?? '') : warningsAbout(parseExpression(filter.sql));
    for (const warning of warnings) note(context, `warning: --filter: ${warning}`);
    return filter;
  };
}

/** @throws InvalidArgumentError */
export function parseFilter(given: string): Filter {
  // Windows shells pass single quotes on to the program.
  const text =
    /^(["']).*\1$/.test(given.trim()) && !given.trim().slice(1, -1).includes(given.trim().charAt(0))
      ? unquoted(given)
      : given;
  if (LIST.test(text)) {
    const tags = text.split(/[,;]/).map((tag) => tag.trim());
    throw new InvalidArgumentError(
      `Separate tags with ||: '${tags.join(' || ')}'. For one tag with exactly this text, use "TAGS = '${text}'"`,
    );
  }
  const filter = text.split('||').every((word) => TAG.test(word)) ? { filter: text } : { sql: text };
  try {
    messageFilter(filter.filter, filter.sql);
  } catch (error) {
    throw new InvalidArgumentError((error as LedgerError).detail);
  }
  return filter;
}

function warningsAboutTags(filter: string): string[] {
  const patterns = filter
    .split('||')
    .map((tag) => tag.trim())
    .filter((tag) => tag !== '*' && tag.includes('*'));
  return patterns.map((tag) => `${tag} matches only the tag with exactly this text; * is no wildcard within a tag`);
}

function warningsAbout(condition: Condition): string[] {
  const warnings = new Set<string>();
  const flags: string[] = [];
  const name = (property: string): void => {
    const reserved = RESERVED[property.toLowerCase()];
    if (reserved !== undefined && reserved !== property)
      warnings.add(`${property} means the user property with this name; for the message's own, write ${reserved}`);
  };
  const compare = (left: Value, right: Value): void => {
    if (left.kind === 'property' && left.name === 'TAGS' && right.kind === 'property')
      warnings.add(
        `TAGS is compared with the property ${right.name}; to compare with a text, put it in quotes: TAGS = '${right.name}'`,
      );
    for (const side of [left, right]) if (side.kind === 'property') name(side.name);
  };
  const walk = (part: Condition): void => {
    if (part.kind === 'and' || part.kind === 'or' || part.kind === 'same') {
      walk(part.left);
      walk(part.right);
    } else if (part.kind === 'not') walk(part.condition);
    else if (part.kind === 'compare') compare(part.left, part.right);
    else if (part.kind === 'in' || part.kind === 'search') name(part.name);
    else if (part.kind === 'flag') flags.push(part.name);
  };
  walk(condition);
  if (flags.length > 1)
    warnings.add(
      `${flags.join(' and ')} are used as properties with the value true or false; for tags, write '${flags.join(' || ')}'`,
    );
  const both = contradiction(condition, new Map());
  if (both !== null) warnings.add(`the filter matches no message: ${both}`);
  return [...warnings];
}

/**
 * Finds a property that must equal two texts at once.
 * @param wanted texts by property, from the conditions joined by AND so far
 */
function contradiction(part: Condition, wanted: Map<string, string>): string | null {
  if (part.kind === 'and') return contradiction(part.left, wanted) ?? contradiction(part.right, wanted);
  if (part.kind !== 'compare' || part.sign !== '=' || part.left.kind !== 'property' || part.right.kind !== 'text')
    return null;
  const { name } = part.left;
  const before = wanted.get(name);
  wanted.set(name, part.right.text);
  return before === undefined || before === part.right.text
    ? null
    : `${name} cannot be '${before}' and '${part.right.text}' at once`;
}
