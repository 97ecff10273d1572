/** Decides who pays for the instructions or bytes of a call stack. */
import { basename } from 'node:path';
import { PARTIES, type Party, type SourceOf } from './bundles.ts';

export interface Frame {
  readonly name: string;
  /** Empty for native code. */
  readonly file: string;
  readonly line: number;
}

export interface Sample {
  /** The innermost frame is the first. */
  readonly stack: readonly Frame[];
  /** For one job. */
  readonly amount: number;
}

/** `unowned` has no frame of a bundle: it is mostly V8's queue of microtasks. */
export type Payer = Party | 'collector' | 'compiler' | 'simulator' | 'unowned';

export interface Bill {
  readonly byPayer: Partial<Record<Payer, number>>;
  /** The parties' amounts by the innermost JavaScript function, with the native code that it has called. */
  readonly byFunction: Map<string, number>;
}

const COMPILER = /compiler::|maglev::|baseline::|Compiler::|Deoptimizer|Runtime_(Compile|Optimize)/;
const COLLECTOR = /Scaveng|Heap::\w*(Collect|Garbage)|Mark(Compact|ing)|Sweeper/;
const SIMULATOR = /\/(simulator|probe)\.mjs$/;

/** The innermost frame of a bundle decides: a party does not pay for the simulated socket that it calls. */
function payerOf(stack: readonly Frame[]): Payer {
  for (const { name, file } of stack) {
    if (file === '' && COMPILER.test(name)) return 'compiler';
    if (file === '' && COLLECTOR.test(name)) return 'collector';
    if (SIMULATOR.test(file)) return 'simulator';
    const party = PARTIES.find((each) => file.endsWith(`/${each}.cjs`));
    if (party !== undefined) return party;
  }
  return 'unowned';
}

export function billOf(samples: Iterable<Sample>, sourceOf: SourceOf): Bill {
  const bill: Bill = { byPayer: {}, byFunction: new Map() };
  for (const { stack, amount } of samples) {
    const payer = payerOf(stack);
    bill.byPayer[payer] = (bill.byPayer[payer] ?? 0) + amount;
    const party = PARTIES.find((each) => each === payer);
    if (party === undefined) continue;

    const { name, file, line } = stack.find((frame) => frame.file !== '') as Frame;
    const source = basename(file) === `${party}.cjs` ? sourceOf(party, line) : file.replace(/.*node_modules\//, '');
    const label = `${party.padEnd(9)}  ${name || '(anonymous)'}  ${source}`;
    bill.byFunction.set(label, (bill.byFunction.get(label) ?? 0) + amount);
  }
  return bill;
}
