/** Reads the call stacks that Callgrind has counted, and names the code that V8 has generated. */
import { readFileSync } from 'node:fs';
import type { Frame, Sample } from './stacks.ts';

interface Code {
  readonly start: number;
  readonly end: number;
  readonly frame: Frame;
}

/** Like `1f40 2c JS:*'add /tmp/leader.cjs:12:3`: start, size, tier, name and place. */
const CODE_LINE = /^(\w+) (\w+) JS:[~^+*']*(.*) (\S+):(\d+):\d+$/gm;

function readCode(perfMap: string): Code[] {
  const codes = readFileSync(perfMap, 'utf8')
    .matchAll(CODE_LINE)
    .map(([, address, size, name = '', file = '', line]) => {
      const start = Number(`0x${address}`);
      return { start, end: start + Number(`0x${size}`), frame: { name, file, line: Number(line) } };
    });
  // The sort is stable, so the newest code at an address comes last.
  return codes.toArray().sort((left, right) => left.start - right.start);
}

/** @param name a symbol, or the address of code that has none */
function frameOf(name: string, codes: readonly Code[]): Frame {
  const address = name.startsWith('0x') ? Number(name) : -1;
  const code = address < 0 ? undefined : codes.findLast(({ start }) => start <= address);
  return code !== undefined && address < code.end ? code.frame : { name, file: '', line: 0 };
}

/**
 * With `--separate-callers` and `--compress-mangled`, the file names each function once, as in `fn=(7) memcpy`. A stack
 * is then a function of its own, as in `fn=(9) (7)'(4)`. Lines of a position and a count follow it.
 */
export function readCallgrind(output: string, perfMap: string, jobs: number): Sample[] {
  const codes = readCode(perfMap);
  const stacks = new Map<string, { stack: Frame[]; amount: number }>();
  let current = { amount: 0 };
  let isCall = false;

  for (const line of readFileSync(output, 'latin1').split('\n')) {
    const [, callee, id = '', name] = /^(c?)fn=(\(\d+\))(?: (.*))?/.exec(line) ?? [];
    if (name !== undefined) {
      const isStack = /^\(\d+\)/.test(name);
      const stack = isStack ? name.split("'").flatMap((each) => stacks.get(each)?.stack ?? []) : [frameOf(name, codes)];
      stacks.set(id, { stack, amount: 0 });
    }
    if (callee === '') current = stacks.get(id) ?? current;
    // The line after a call has the callee's instructions, which the callee's own stack counts too.
    else if (!isCall && /^[\d+*-]/.test(line)) current.amount += Number(line.split(' ')[1] ?? 0) / jobs;
    isCall = line.startsWith('calls=');
  }
  return [...stacks.values()].filter(({ amount }) => amount > 0);
}
