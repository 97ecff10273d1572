/** Whether a text has these parts in this order, in any letter case. */
export function hasParts(text: string, parts: readonly string[]): boolean {
  const lowerCase = text.toLowerCase();
  let at = 0;
  for (const part of parts.map((each) => each.toLowerCase())) {
    const found = lowerCase.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return true;
}
