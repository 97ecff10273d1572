/** Describes what operators and scripts rely on. Each line is one fact, so an addition never changes a line. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command, Option } from 'commander';

/** Each list is read from the source tree at `root`: this checkout, or that of a release. */
export const LISTS: Readonly<Record<string, (root: string) => Promise<string[]> | string[]>> = {
  commands,
  settings,
  metrics,
  'chart-values': chartValues,
};

export const ROOT = join(import.meta.dirname, '../../..');
export const fileOf = (list: string): string => join(import.meta.dirname, `${list}.txt`);
export const pinnedLines = (list: string): string[] => readFileSync(fileOf(list), 'utf8').match(/.+/g) ?? [];

async function commands(root: string): Promise<string[]> {
  const { COMMANDS, createProgram }: typeof import('../../../src/cli/program.ts') = await import(
    join(root, 'src/cli/program.ts')
  );
  const { stdin, stdout, stderr } = process;
  const program = await createProgram({ env: {}, stdin, stdout, stderr, exit: 0 }, Object.keys(COMMANDS));
  return commandLines(program, 'ledgermq');
}

function commandLines(command: Command, path: string): string[] {
  const facts = command.options.flatMap(optionFacts);
  for (const [at, { required, variadic, argChoices = [] }] of command.registeredArguments.entries()) {
    const name = `argument ${at + 1}`;
    facts.push(name, ...argChoices.map((choice) => `${name} accepts ${choice}`));
    if (!required) facts.push(`${name} is optional`);
    if (variadic) facts.push(`${name} repeats`);
  }

  const children = command.commands.flatMap((child) =>
    [child.name(), ...child.aliases()].flatMap((name) => commandLines(child, `${path} ${name}`)),
  );
  return [path, ...facts.map((fact) => `${path}: ${fact}`), ...children];
}

function optionFacts({ long, short, required, optional, variadic, argChoices = [], defaultValue }: Option): string[] {
  const flag = `${long ?? short}`;
  const facts = argChoices.map((choice) => `${flag} accepts ${choice}`);
  if (!required) facts.push(flag);
  if (required || optional) facts.push(`${flag} VALUE`);
  if (variadic) facts.push(`${flag} repeats`);
  if (short !== undefined) facts.push(`${flag} is also ${short}`);
  if (defaultValue !== undefined) facts.push(`${flag} default ${JSON.stringify(defaultValue)}`);
  return facts;
}

async function settings(root: string): Promise<string[]> {
  const { CONFIG_KEYS, environmentOf, settingOf }: typeof import('../../../src/config.ts') = await import(
    join(root, 'src/config.ts')
  );
  return CONFIG_KEYS.flatMap((key) => {
    const setting = settingOf(key);
    const choices = setting.kind === 'choice' ? setting.choices : [];
    return [
      `${key}: variable ${environmentOf(key)}`,
      `${key}: default ${JSON.stringify(setting.default)}`,
      ...choices.map((choice) => `${key}: accepts ${choice}`),
    ];
  });
}

async function metrics(root: string): Promise<string[]> {
  const path = join(root, 'src/metrics/definitions.ts');
  const { BASE_LABELS, METRIC_NAMES, metricOf }: typeof import('../../../src/metrics/definitions.ts') = await import(
    path
  );
  const lines = BASE_LABELS.map((label) => `*: label ${label}`);
  for (const name of METRIC_NAMES) {
    const { type, labels } = metricOf(name);
    lines.push(`${name}: ${type}`, ...labels.map((label) => `${name}: label ${label}`));
  }
  return lines;
}

interface Schema {
  readonly type?: string | readonly string[];
  readonly enum?: readonly unknown[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly items?: Schema;
}

function chartValues(root: string): string[] {
  const path = join(root, 'k8s/values.schema.json');
  // Version 0.1.0 has no chart.
  if (!existsSync(path)) return [];
  const { properties = {} }: Schema = JSON.parse(readFileSync(path, 'utf8'));
  return Object.entries(properties).flatMap(([name, schema]) => valueLines(schema, name));
}

function valueLines(schema: Schema, path: string): string[] {
  const {
    type = [],
    enum: choices = [],
    properties = {},
    additionalProperties: others = type === 'object',
    items,
  } = schema;
  const accepted = [type, choices.map((choice) => JSON.stringify(choice))].flat();
  const lines = accepted.map((value) => `${path}: accepts ${value}`);

  for (const [name, child] of Object.entries(properties)) lines.push(...valueLines(child, `${path}.${name}`));
  if (items !== undefined) lines.push(...valueLines(items, `${path}[]`));
  if (others === true) lines.push(`${path}.*: accepts anything`);
  else if (others !== false) lines.push(...valueLines(others, `${path}.*`));
  return lines;
}
