/** In a kind of error, it stands for any text. */
const GAP = '…';
const MAX_LINE = 300;
/** Up to this number, different errors are shown as they are. */
const FEW = 5;
/** A word in a smaller part of the errors is taken for an id. */
const RARE = 0.01;
/** A host with its dots and its port is one word; the parts of a path are several. */
const WORD = /[^\s/?&=,;'"()[\]{}<>]+/g;

/**
 * Reduces errors to their kinds: the first line, with a gap for each rare word. So errors that differ in an id are one
 * kind, but a host that many of them name stays, even if its name is a number.
 * @returns the kind of each error
 */
export function errorKinds(errors: readonly string[]): string[] {
  const lines = errors.map((error) => (error.split('\n', 1)[0] as string).slice(0, MAX_LINE));
  if (new Set(lines).size <= FEW) return lines;
  const counts = new Map<string, number>();
  for (const line of lines) for (const word of new Set(line.match(WORD))) counts.set(word, (counts.get(word) ?? 0) + 1);
  const least = Math.max(2, lines.length * RARE);
  return lines.map((line) =>
    line.replace(WORD, (word) => ((counts.get(word) as number) < least ? GAP : word)).replace(/…(\s*…)+/g, GAP),
  );
}

/** The texts between the gaps of a kind, or of what the user has typed, in lower case. */
export function partsOfKind(kind: string): string[] {
  const parts = kind.toLowerCase().split(GAP);
  return parts.map((part) => part.trim()).filter((part) => part !== '');
}
