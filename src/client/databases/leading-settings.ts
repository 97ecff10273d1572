/**
 * Reads how the SQL texts of an application begin, to find the last place in a transaction at which no snapshot is
 * taken yet.
 */

/** These take no snapshot, so PostgreSQL accepts SET TRANSACTION after them. */
const SETTING = /^(set|reset|show|begin|start)\b/i;
const SETS_MODES = /^(begin|start|set\s+((local|session)\s+)?transaction(_isolation)?)\b/i;
const ISOLATION_LEVEL = /\b(serializable|repeatable\s+read|read\s+(un)?committed)\b/gi;
const LOCK = /^lock\b/i;
/**
 * At these levels, the first query takes the snapshot for all. A table that is locked after it may have changed since.
 */
const KEEPS_SNAPSHOT = /^(serializable|repeatable)/i;
const QUOTED_OR_COMMENT =
  /(\be'[^'\\]*(?:\\.[^'\\]*)*'|'[^']*'|"[^"]*"|\$([a-z_]\w*|)\$.*?\$\2\$)|--[^\n]*|\/\*.*?(?:\*\/|$)/gis;

/** The statements of a text that come before its first query. */
export interface LeadingSettings {
  readonly statements: readonly string[];
  /** The text has no query. */
  readonly isWholeText: boolean;
  /** The isolation level that they choose. */
  readonly level: string | undefined;
}

/** @param earlierLevel the isolation level that the transaction has chosen before this text */
export function leadingSettingsOf(text: string, earlierLevel: string | undefined): LeadingSettings {
  const plain = text.replace(QUOTED_OR_COMMENT, (_, quoted?: string) => quoted?.replaceAll(';', ' ') ?? ' ');
  const all = plain.split(';').flatMap((each) => each.trim() || []);
  const statements: string[] = [];
  let level: string | undefined;
  for (const each of all) {
    // Any other lock counts as a query: the wait for it may be long.
    if (!SETTING.test(each) && !(LOCK.test(each) && KEEPS_SNAPSHOT.test(level ?? earlierLevel ?? ''))) break;
    if (SETS_MODES.test(each)) level = each.match(ISOLATION_LEVEL)?.at(-1) ?? level;
    statements.push(each);
  }
  return { statements, isWholeText: all.length > 0 && statements.length === all.length, level };
}
