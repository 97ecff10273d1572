const LINE_END = /\r\n|\r|\n/;
const LINE_ENDS = /\r\n|\r|\n/g;

/**
 * Gives an edited text the line ends of the original, because a text field turns all of them into LF. Lines before and
 * after the change keep their own; added lines get those of their neighbours.
 */
export function withLineEndsOf(original: string, edited: string): string {
  const before = original.split(LINE_END);
  const ends = original.match(LINE_ENDS) ?? [];
  const after = edited.split(LINE_END);
  const firstChange = after.findIndex((line, at) => line !== before[at]);
  const shift = before.length - after.length;
  const endOf = (at: number): string => ends[firstChange < 0 || at < firstChange ? at : at + shift] ?? ends[0] ?? '\n';
  return after.map((line, at) => (at === after.length - 1 ? line : line + endOf(at))).join('');
}
