/*
 * Texts inside statements that an application runs with its own library. Libraries disagree about placeholders, and
 * some replace `?` or `:name` even within quotes. So other texts than plain words are written as numbers, which cannot
 * end the literal either.
 */

const isPlain = (text: string): boolean => /^[\w-]*$/.test(text);
const hex = (text: string): string => Buffer.from(text).toString('hex');

export function postgresText(text: string): string {
  return isPlain(text) ? `'${text}'` : `convert_from(decode('${hex(text)}', 'hex'), 'UTF8')`;
}

export function sqliteText(text: string): string {
  // Unlike a cast of bytes, char() does not depend on the encoding of the file. A call may have 100 arguments.
  const calls = (text.match(/.{1,100}/gsu) ?? []).map(
    (part) => `char(${[...part].map((each) => each.codePointAt(0)).join(', ')})`,
  );
  return isPlain(text) ? `'${text}'` : calls.join(' || ');
}
