/** Control characters, line and paragraph separators, and marks that change the writing direction. */
const UNPRINTABLE = /[\p{Cc}\u2028\u2029\p{Bidi_Control}]/gu;
const NAMED: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

const unicodeEscape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/**
 * Escapes a user's text into one line without terminal commands: a line break becomes `\n`, an escape character `\x1b`.
 * @param kept characters that are not escaped
 */
export function printable(text: string, kept = ''): string {
  return text.replace(UNPRINTABLE, (character) => {
    if (kept.includes(character)) return character;
    const code = character.charCodeAt(0);
    return NAMED[character] ?? (code <= 0xff ? `\\x${code.toString(16).padStart(2, '0')}` : unicodeEscape(character));
  });
}

/**
 * JSON.stringify() escapes only the characters below the space. The others can occur only in strings, so the value
 * stays the same.
 */
export function printableJson(json: string): string {
  return json.replace(UNPRINTABLE, (character) => (character < ' ' ? character : unicodeEscape(character)));
}

/** A value as JSON that is safe to show in a terminal, with a line break at its end. */
export function jsonLine(value: unknown, indent = 0): string {
  return `${printableJson(JSON.stringify(value, null, indent))}\n`;
}
