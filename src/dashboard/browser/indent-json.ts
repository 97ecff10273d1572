/** A string, an empty object or array, a punctuation mark, or a number or keyword. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s"{}[\],:]+/g;
/** The indentation grows with the square of the depth: 64 KB of brackets would become gigabytes. */
const MAX_DEPTH = 32;

/**
 * JSON with one value in a line. Only the white space between tokens changes, so numbers of 64 bits, escapes and
 * repeated names stay.
 * @returns null if the text is not JSON, or is nested too deeply
 */
export function indentJson(text: string): string | null {
  if (!isJson(text)) return null;
  let depth = 0;
  let indented = '';
  const line = (): string => `\n${'  '.repeat(depth)}`;
  for (const [token] of text.matchAll(TOKEN)) {
    if (token === '{' || token === '[') {
      if (++depth > MAX_DEPTH) return null;
      indented += token + line();
    } else if (token === '}' || token === ']') {
      depth--;
      indented += line() + token;
    } else if (token === ',') indented += token + line();
    else if (token === ':') indented += ': ';
    else indented += token.startsWith('"') ? token : token.replace(/\s/g, '');
  }
  return indented;
}

/** Only checks the syntax: the parsed value has rounded numbers, and must not be shown. */
function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
