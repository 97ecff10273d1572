import { OPERATIONS, PushKind } from '../../protocol/operations.ts';
import { definitionOf, type Field, fieldsOf, readProtocolFile, type Type } from './protocol-source.ts';

const INTRODUCTION = `# Operations of the native protocol

Generated from \`src/protocol/operations\` by \`npm run reference\`; do not edit. [protocol.md](protocol.md#operations) explains the notation, and the rules that concern several operations.`;

/** The page docs/internals/protocol-operations.md. */
export function protocolReference(): string {
  const operations = Object.entries(OPERATIONS).sort(([, a], [, b]) => a.number - b.number);
  const blocks = [
    INTRODUCTION,
    '## Requests',
    ...operations.flatMap(([name, operation]) => operationBlocks(name, operation)),
    '## Pushes',
    ...Object.entries(PushKind).flatMap(([name, kind]) => pushBlocks(name, kind)),
  ];
  return `${blocks.filter((block) => block !== '').join('\n\n')}\n`;
}

function operationBlocks(name: string, operation: (typeof OPERATIONS)[keyof typeof OPERATIONS]): string[] {
  const definition = definitionOf(name);
  const bodies = fieldsOf(definition).filter((field) => field.name === 'request' || field.name === 'response');
  const traits = Object.entries(operation).flatMap(([trait, value]) => (value === true ? [` · \`${trait}\``] : []));
  return [
    `### ${name} (${operation.number})`,
    definition.comment ?? '',
    `Needs: ${needsText(operation.needs)} · answered by: \`${operation.answeredBy}\`${traits.join('')}`,
    bodies
      .sort((a, b) => a.name.localeCompare(b.name))
      .flatMap((body) => listItems(body))
      .join('\n'),
  ];
}

function pushBlocks(name: string, kind: number): string[] {
  const codec = new RegExp(`PushKind\\.${name}\\]: codecOf\\(\\w+\\.(\\w+)`).exec(readProtocolFile('operations.ts'));
  if (codec?.[1] === undefined) throw new Error(`PUSHES in src/protocol/operations.ts has no schema for ${name}`);
  const type: Type = definitionOf(codec[1]);
  return [
    `### Push ${name} (${kind})`,
    type.comment ?? '',
    (type.fields ?? []).flatMap((f) => listItems(f)).join('\n'),
  ];
}

function needsText(needs: string | object): string {
  if (typeof needs === 'string') return `\`${needs}\``;
  if (typeof needs === 'function') return 'see above';
  const parts = Object.entries(needs).map(
    ([resource, actions]) => `${[actions].flat().join(' or ')} on the ${resource}`,
  );
  return parts.join(', and ');
}

/** A field as an item of a Markdown list, followed by its own fields. */
function listItems({ name, type, comment }: Field, indent = ''): string[] {
  const meaning = [type.comment, comment].filter(Boolean).join(' ');
  return [
    `${indent}- \`${name}${type.isOptional ? '?' : ''}\` ${type.text}${meaning && `: ${meaning}`}`,
    ...(type.fields ?? []).flatMap((field) => listItems(field, `${indent}  `)),
  ];
}
