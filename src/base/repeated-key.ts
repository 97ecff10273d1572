import { visit } from 'jsonc-parser';

/**
 * Finds the first key that an object has twice. JSON.parse() would keep only its last value.
 * @param json must be valid
 * @returns the path of that key, like `jobs[1].tag`; null if there is none
 */
export function repeatedKeyOf(json: string): string | null {
  /** The keys so far of each open object. */
  const open: Set<string>[] = [];
  let repeated: string | null = null;

  visit(json, {
    onObjectBegin: () => void open.push(new Set()),
    onObjectEnd: () => void open.pop(),
    onObjectProperty(key, _offset, _length, _line, _column, parents) {
      const keys = open.at(-1) as Set<string>;
      if (keys.has(key)) repeated ??= [...parents(), key].map(stepOf).join('');
      keys.add(key);
    },
  });
  return repeated;
}

function stepOf(step: string | number, at: number): string {
  if (typeof step === 'number') return `[${step}]`;
  return at === 0 ? step : `.${step}`;
}
