import { join } from 'node:path';
import { API, flattenDiagnosticMessage, ModuleKind, type RawCompilerOptions, ScriptTarget } from 'typescript/sync';
import { ROOT } from './ten-lines.ts';

/** The settings of a user's project. */
export const STRICT: RawCompilerOptions = {
  strict: true,
  skipLibCheck: true,
  experimentalDecorators: true,
  module: ModuleKind.NodeNext,
  target: ScriptTarget.ES2024,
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

/** @returns the errors in these files */
export function compile(files: readonly string[]): CompilerError[] {
  using api = new API();
  const program = api.createProgram(files, STRICT);
  return files.flatMap((file) =>
    [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)].map((diagnostic) => ({
      file,
      line: (diagnostic.startPosition?.line ?? 0) + 1,
      text: flattenDiagnosticMessage(diagnostic, '\n'),
    })),
  );
}
