import { resolve } from 'node:path';
import ts from 'typescript';
import { expect, test } from 'vitest';
import { EVENTS } from '../../../src/metrics/events.ts';

const ROOT = resolve(import.meta.dirname, '../../..');

/** The values of a union of string literals; empty for any other type. */
function literalsOf(type: ts.Type | undefined): string[] {
  const parts = type === undefined ? [] : type.isUnion() ? type.types : [type];
  return parts.every((part) => part.isStringLiteral()) ? parts.map(({ value }) => value) : [];
}

/**
 * Strings that the broker writes where the compiler expects the name of an event. A search of the text would also find
 * `role` or `failed`.
 */
function reportedEvents(): Set<string> {
  const { options } = ts.convertCompilerOptionsFromJson(
    ts.readConfigFile(`${ROOT}/tsconfig.json`, ts.sys.readFile).config.compilerOptions,
    ROOT,
  );
  const program = ts.createProgram([`${ROOT}/src/cli/main.ts`], options);
  const checker = program.getTypeChecker();
  const reported = new Set<string>();
  const visit = (node: ts.Node): void => {
    if (
      (ts.isStringLiteral(node) && node.text in EVENTS) ||
      (ts.isTemplateExpression(node) && ts.isCallExpression(node.parent))
    ) {
      const expected = literalsOf(checker.getContextualType(node));
      if (expected.length > 1 && expected.every((name) => name in EVENTS))
        for (const name of literalsOf(checker.getTypeAtLocation(node))) reported.add(name);
    }
    ts.forEachChild(node, visit);
  };
  for (const file of program.getSourceFiles()) if (file.fileName.startsWith(`${ROOT}/src/`)) visit(file);
  return reported;
}

test('every declared event is reported somewhere', () => {
  const reported = reportedEvents();
  expect(Object.keys(EVENTS).filter((name) => !reported.has(name))).toEqual([]);
});
