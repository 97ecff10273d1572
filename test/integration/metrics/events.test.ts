import { resolve } from 'node:path';
import { isCallExpression, isStringLiteral, isTemplateExpression, type Node, type SourceFile } from 'typescript/ast';
import { API, type Type } from 'typescript/sync';
import { expect, test } from 'vitest';
import { EVENTS } from '../../../src/metrics/events.ts';

const ROOT = resolve(import.meta.dirname, '../../..');

/** The values of a union of string literals; empty for any other type. */
function literalsOf(type: Type | undefined): string[] {
  const parts = type === undefined ? [] : type.isUnionType() ? type.getTypes() : [type];
  return parts.every((part) => part.isStringLiteralType()) ? parts.map(({ value }) => value) : [];
}

/**
 * Strings that the broker writes where the compiler expects the name of an event. A search of the text would also find
 * `role` or `failed`.
 */
function reportedEvents(): Set<string> {
  using api = new API();
  const { options } = api.parseConfigFile(`${ROOT}/tsconfig.json`);
  const program = api.createProgram([`${ROOT}/src/cli/main.ts`], options);
  const { checker } = program.getProject();
  const reported = new Set<string>();
  const visit = (node: Node): void => {
    if (
      (isStringLiteral(node) && node.text in EVENTS) ||
      (isTemplateExpression(node) && isCallExpression(node.parent))
    ) {
      const expected = literalsOf(checker.getContextualType(node));
      if (expected.length > 1 && expected.every((name) => name in EVENTS))
        for (const name of literalsOf(checker.getTypeAtLocation(node))) reported.add(name);
    }
    node.forEachChild(visit);
  };
  for (const file of program.getSourceFileNames())
    if (file.startsWith(`${ROOT}/src/`)) visit(program.getSourceFile(file) as SourceFile);
  return reported;
}

test('every declared event is reported somewhere', () => {
  const reported = reportedEvents();
  expect(Object.keys(EVENTS).filter((name) => !reported.has(name))).toEqual([]);
});
