/**
 * Compares the public types of a release with today's, by a generated program that has one assignment for each member.
 *
 * Whole types cannot be compared: a class with private fields is unlike any copy of it, and one added method would show
 * in every type that mentions the class. So each public type `X` of the release is renamed to `ReleasedX`, and the name
 * `X` then means today's type, as it does in a user's program after the upgrade.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  type ClassDeclaration,
  type Declaration,
  type InterfaceDeclaration,
  isClassDeclaration,
  isInterfaceDeclaration,
  isTypeAliasDeclaration,
  type Node,
  type SourceFile,
  type TypeAliasDeclaration,
} from 'typescript/ast';
import { API, type Checker, SymbolFlags, type Symbol as TypeScriptSymbol } from 'typescript/sync';
import { compile, STRICT } from '../compile.ts';

const ENTRY_POINTS = {
  index: 'ledgermq',
  server: 'ledgermq/server',
  testing: 'ledgermq/testing',
  nestjs: 'ledgermq/nestjs',
};
/** Types whose values programs write, and not only read. A new required field breaks these programs. */
const WRITTEN =
  /(Options|Query|Definition|Changes?|Message|Context|Store|Handler|Listener|Selector|Function|Callback|Credentials|Logger|Api|Times)$|^(Postgres|Redis|Sqlite|Subscription|NewUser|CheckLocal|IdempotenceKey)/;
/** The compiler accepts a method whose parameter has become narrower, but not such a function. */
const PRELUDE = 'type Strict<F> = F extends (...given: infer A) => infer R ? (...given: A) => R : F;';

type TypeDeclaration = ClassDeclaration | InterfaceDeclaration | TypeAliasDeclaration;
const isType = (node: Node): node is TypeDeclaration =>
  isClassDeclaration(node) || isInterfaceDeclaration(node) || isTypeAliasDeclaration(node);
const assigning = (from: string, to: string): string => `(value: ${from}): ${to} => value;`;

/**
 * @param dir the release's declarations, which are changed
 * @returns the compiler's message for each use that no longer compiles
 */
export function brokenUses(dir: string): Map<string, string> {
  const entries = Object.entries(ENTRY_POINTS).map(([name, module]) => ({ file: join(dir, `${name}.d.ts`), module }));
  using api = new API();
  const program = api.createProgram(
    entries.map(({ file }) => file),
    { ...STRICT, types: [] },
  );
  const { checker } = program.getProject();
  const texts = new Map<string, string>();
  const uses: (readonly [name: string, code: string])[] = [['prelude', PRELUDE]];
  for (const { file, module } of entries) {
    const entry = checker.getSymbolAtLocation(program.getSourceFile(file) as SourceFile) as TypeScriptSymbol;
    for (const exported of checker.getExportsOfModule(entry)) {
      const { name } = exported;
      const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      const declaration = symbol.declarations[0]?.resolve() as Declaration;
      const { fileName, text } = declaration.getSourceFile();
      const [today, released] = [`import('${module}').${name}`, `import('${fileName.replace(/d\.ts$/, 'js')}')`];
      if (module === ENTRY_POINTS.server) {
        // These types reach into the whole broker, so only names are compared.
        const keys = isType(declaration) ? 'keyof' : 'keyof typeof';
        uses.push([`members of ${name}`, assigning(`${keys} ${released}.${name}`, `${keys} ${today}`)]);
        continue;
      }
      if (!isType(declaration)) {
        uses.push([`read ${name}`, assigning(`typeof ${today}`, `typeof ${released}.${name}`)]);
        continue;
      }
      const renamed = (texts.get(fileName) ?? text).replace(
        new RegExp(`^(export (?:declare )?\\w+) ${name}\\b`, 'm'),
        `$1 Released${name}`,
      );
      texts.set(fileName, `${renamed}\nimport { ${name} } from '${module}';\nexport { ${name} };`);
      uses.push(...usesOf(checker, declaration, today, `${released}.Released${name}`));
    }
  }
  for (const fileName of program.getSourceFileNames().filter((name) => name.startsWith(dir))) {
    const text = texts.get(fileName) ?? readFileSync(fileName, 'utf8');
    writeFileSync(fileName, text.replaceAll('#private;', ''));
  }
  const file = join(dir, 'uses.ts');
  writeFileSync(file, uses.map(([, code]) => code).join('\n'));
  return new Map(compile([file]).map(({ line, text }) => [uses[line - 1]?.[0] as string, text]));
}

function* usesOf(
  checker: Checker,
  node: TypeDeclaration,
  todayName: string,
  releasedName: string,
): Generator<[string, string]> {
  const name = node.name?.text as string;
  const required = node.typeParameters?.filter((parameter) => parameter.defaultType === undefined) ?? [];
  const given = required.length === 0 ? '' : `<${required.map(() => 'any').join()}>`;
  const [today, released] = [todayName + given, releasedName + given];
  if (isTypeAliasDeclaration(node)) {
    // A union may get further members, such as error codes, but must not lose one.
    const isUnion = checker.getTypeAtLocation(node).isUnionType();
    if (!isUnion) yield [`read ${name}`, assigning(today, released)];
    if (isUnion || WRITTEN.test(name)) yield [`write ${name}`, assigning(released, today)];
    return;
  }
  for (const member of checker.getTypeAtLocation(node).getProperties()) {
    if (!/^[a-z]\w*$/i.test(member.name)) continue;
    yield [
      `read ${name}.${member.name}`,
      assigning(`${today}['${member.name}']`, `Strict<${released}['${member.name}']>`),
    ];
  }
  if (isInterfaceDeclaration(node) && WRITTEN.test(name)) yield [`write ${name}`, assigning(released, today)];
  if (isClassDeclaration(node) && /^Ledger|(Error|Marks|Store)$/.test(name)) {
    const construct = `new (...given: ConstructorParameters<typeof ${releasedName}>) => unknown`;
    yield [
      `new ${name}`,
      assigning(`typeof ${todayName}`, `(${construct}) & Omit<typeof ${releasedName}, 'prototype'>`),
    ];
  }
}
