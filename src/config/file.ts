import { decodeText } from '../base/text-encoding.ts';

export interface ConfigFile {
  /** The parsed JSON value; `readConfig` validates it. */
  readonly values: unknown;
  /** Location of a key, for messages: `broker.json line 3`. */
  readonly place: (key: string) => string;
  /** Warnings about keys that are given twice; the last value counts. */
  readonly warnings: readonly string[];
}

/** Matches one JSON token. It fails at the first text that is not JSON. */
const TOKEN = /\s+|"(?:[^"\\\n]|\\.)*"|-?\d[\d.eE+-]*|true|false|null|[{}[\],:]/y;

/**
 * Reads a JSON file that people write.
 * @param example shown if the file is no JSON object
 * @throws Error that names file, line and cause
 */
export function parseConfigFile(
  path: string,
  bytes: Uint8Array,
  example = '{"brokerName": "a", "port": 7460}',
): ConfigFile {
  let text: string;
  try {
    text = decodeText(bytes);
  } catch {
    throw new Error(`${path} is not a text in UTF-8 or UTF-16; save it as UTF-8`);
  }
  let values: unknown;
  try {
    values = JSON.parse(text);
  } catch (error) {
    throw new Error(syntaxProblem(path, text, (error as Error).message, example));
  }
  const { lines, warnings } = linesOfKeys(path, text);
  return { values, place: (key) => (lines.has(key) ? `${path} line ${lines.get(key)}` : path), warnings };
}

function syntaxProblem(path: string, text: string, message: string, example: string): string {
  if (!/^\s*[{["]/.test(text)) return `${path}: a JSON object is expected, like ${example}`;
  const [, position] = /position (\d+)/.exec(message) ?? [];
  const at = position === undefined ? firstForeignCharacter(text) : Number(position);
  const line = lineAt(text, at);
  const shown = (text.split('\n')[line - 1] ?? '').trim().slice(0, 80);
  return `${path} line ${line}: ${message.replace(/,? (in JSON at position .*|"?\.{3}.*|".*is not valid JSON.*)$/s, '')}: ${shown}`;
}

/**
 * Position of the first text that is not a JSON token: a comment, a word or a number without quotes, a typographic
 * quote. For these, JSON.parse gives no position.
 */
function firstForeignCharacter(text: string): number {
  TOKEN.lastIndex = 0;
  let at = 0;
  while (at < text.length && TOKEN.test(text)) at = TOKEN.lastIndex;
  return at;
}

function lineAt(text: string, position: number): number {
  return text.slice(0, position).split('\n').length;
}

/** Line numbers of the keys of the outermost object. */
function linesOfKeys(
  path: string,
  text: string,
): { readonly lines: ReadonlyMap<string, number>; readonly warnings: readonly string[] } {
  const lines = new Map<string, number>();
  const warnings: string[] = [];
  let depth = 0;
  let line = 1;
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"(?:\s*:)?|[{}[\]]|\n/g)) {
    if (token === '\n') line++;
    else if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
    else if (depth === 1 && token.endsWith(':')) {
      const key = JSON.parse(token.replace(/\s*:$/, '')) as string;
      const before = lines.get(key);
      if (before !== undefined)
        warnings.push(`${path} line ${line}: ${key} replaces the value of line ${before}; keep one of them`);
      lines.set(key, line);
    }
    if (token.length > 1) line += token.split('\n').length - 1;
  }
  return { lines, warnings };
}
