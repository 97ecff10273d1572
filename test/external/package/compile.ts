import { join } from 'node:path';
import ts from 'typescript';
import { ROOT } from './ten-lines.ts';

/** The settings of a user's project. */
export const STRICT: ts.CompilerOptions = {
  strict: true,
  skipLibCheck: true,
  experimentalDecorators: true,
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2024,
  lib: ['lib.es2024.d.ts', 'lib.esnext.disposable.d.ts'],
  types: ['node'],
  typeRoots: [join(ROOT, 'node_modules', '@types')],
};

export interface CompilerError {
  readonly file: string;
  /** From 1. */
  readonly line: number;
  readonly text: string;
}

/** Parsing the libraries takes longer than checking the programs. */
const parsed = new Map<string, ts.SourceFile | undefined>();

/** @returns the errors in these files */
export function compile(files: readonly string[]): CompilerError[] {
  const host = ts.createCompilerHost(STRICT);
  const getSourceFile: ts.CompilerHost['getSourceFile'] = (file, options) => {
    if (!parsed.has(file)) parsed.set(file, host.getSourceFile(file, options));
    return parsed.get(file);
  };
  const program = ts.createProgram(files, STRICT, { ...host, getSourceFile });
  return files.flatMap((file) => {
    const source = program.getSourceFile(file) as ts.SourceFile;
    return [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)].map(
      ({ start = 0, messageText }) => ({
        file,
        line: source.getLineAndCharacterOfPosition(start).line + 1,
        text: ts.flattenDiagnosticMessageText(messageText, '\n'),
      }),
    );
  });
}
