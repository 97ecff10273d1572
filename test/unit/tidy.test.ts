import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { LevelOf, LOWEST_SERVED_LEVEL } from '../../src/broker/admin/settings/state/feature-level.ts';

/** The rules of the house that a compiler does not know (docs/internals/architecture.md, "Layers"). */
const ROOT = resolve(import.meta.dirname, '../..');
const SRC = join(ROOT, 'src');

/** From the street down: a room imports only from rooms after it. */
const FLOORS = [
  'cli',
  'testing',
  'server',
  'standby',
  'reader',
  'dashboard',
  'gateway',
  'archive',
  'broker',
  'replica',
  'nestjs',
  'index',
  'client',
  'routing',
  'log',
  'raft',
  'protocol',
  'metrics',
  'config',
  'io',
  'base',
] as const;

/** Where time, randomness, sockets and files may be touched. */
const EDGES = [
  'src/io/node/',
  'src/cli/',
  'src/testing.ts',
  'src/archive/thread/',
  'src/gateway/admin-http.ts',
  'src/dashboard/http/bundle.ts',
  'src/dashboard/http/http.ts',
  'src/dashboard/thread/',
  'src/server/endpoints/dashboard.ts',
  'src/server/endpoints/http-jobs/',
  'src/server/process/',
  'src/gateway/requests/',
  'src/gateway/young-generation.ts',
  'src/gateway/http-jobs/worker.ts',
  'src/dashboard/browser/',
  'src/gateway/rocketmq/thread.ts',
  'src/gateway/rocketmq/worker.ts',
  'src/gateway/rocketmq/grpc/definition/generate.ts',
];
const OUTSIDE_WORLD =
  /\bDate\.now\b|\bnew Date\(\)|\bMath\.random\b|\bset(Timeout|Interval|Immediate)\(|\bperformance\.now\b|from '(node:)?(fs|fs\/promises|net|dgram|http|https|tls|timers|timers\/promises|worker_threads|child_process|os)'/;

interface SourceFile {
  readonly path: string;
  readonly text: string;
  readonly imports: readonly string[];
}

function walk(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return entry.name === 'node_modules' ? [] : walk(path);
    return entry.name.endsWith('.ts') ? [path] : [];
  });
}

function load(file: string): SourceFile {
  const text = readFileSync(file, 'utf8');
  const imports = [...text.matchAll(/(?:from|import)\s*\(?\s*'(\.[^']+)'/g)].map((match) =>
    relative(ROOT, resolve(dirname(file), match[1] as string)),
  );
  return { path: relative(ROOT, file), text, imports };
}

function roomOf(path: string): string {
  const [, first] = path.split('/');
  return (first as string).replace(/\.ts$/, '');
}

/**
 * What a file takes from others, each as `PATH NAME`. If it imports a whole module, any of its words may name an
 * export.
 */
function importedBy({ path, text }: SourceFile): string[] {
  const taken = (specifier: string, words: string): string[] => {
    const target = join(dirname(path), specifier);
    return (words.match(/\w+/g) ?? []).map((word) => `${target} ${word}`);
  };

  const byName = [...text.matchAll(/^(?:import|export) (?:type )?\{([^}]*)\} from '(\.[^']+)'/gm)];
  const whole = [...text.matchAll(/(?:\* as \w+ from |import\(\s*)'(\.[^']+)'/g)];
  return [
    ...byName.flatMap(([, names, specifier]) => taken(specifier as string, names as string)),
    ...whole.flatMap(([, specifier]) => taken(specifier as string, text)),
  ];
}

const isReplicated = (path: string): boolean => /^src\/broker(\/.*)?\/(state\/.*|state\.ts|commands\.ts)$/.test(path);

/** These open or follow a log at whatever level it was written, before any leader has raised it. */
const READERS_OF_STORED_DATA = [
  'src/server/start/recovery.ts',
  'src/server/start/standby.ts',
  'src/server/storage/segment-reuse.ts',
  'src/standby/following/followed-log.ts',
  'src/standby/operating/survey.ts',
];

const files = walk(SRC).map(load);

describe('tidy', () => {
  test('every room is on a floor', () => {
    const unknown = files.map((file) => file.path).filter((path) => !FLOORS.includes(roomOf(path) as never));
    expect(unknown).toEqual([]);
  });

  test('imports go down only', () => {
    const upwards = files.flatMap((file) =>
      file.imports
        .filter((target) => target.startsWith('src/') && roomOf(target) !== roomOf(file.path))
        .filter((target) => FLOORS.indexOf(roomOf(target) as never) < FLOORS.indexOf(roomOf(file.path) as never))
        .map((target) => `${file.path} imports ${target}`),
    );
    expect(upwards).toEqual([]);
  });

  test('the Raft core imports src/base only', () => {
    const foreign = files
      .filter((file) => roomOf(file.path) === 'raft')
      .flatMap((file) =>
        file.imports
          .filter((target) => !['raft', 'base'].includes(roomOf(target)))
          .map((target) => `${file.path} → ${target}`),
      );
    expect(foreign).toEqual([]);
  });

  test('no file imports itself in a circle', () => {
    const graph = new Map(files.map((file) => [file.path, file.imports]));
    const done = new Set<string>();
    const circles: string[] = [];
    const visit = (path: string, trail: readonly string[]): void => {
      if (trail.includes(path)) {
        circles.push([...trail.slice(trail.indexOf(path)), path].join(' → '));
        return;
      }
      if (done.has(path)) return;
      for (const next of graph.get(path) ?? []) visit(next, [...trail, path]);
      done.add(path);
    };
    for (const file of files) visit(file.path, []);
    expect(circles).toEqual([]);
  });

  test('the clock, randomness, sockets and files are reached through src/io only', () => {
    const touching = files
      .filter((file) => !EDGES.some((edge) => file.path.startsWith(edge)))
      .flatMap((file) =>
        file.text
          .split('\n')
          .map((line, at) => ({ line, at: at + 1 }))
          .filter(({ line }) => !/^\s*(\*|\/\/|\/\*)/.test(line) && OUTSIDE_WORLD.test(line))
          .map(({ line, at }) => `${file.path}:${at} ${line.trim()}`),
      );
    expect(touching).toEqual([]);
  });

  test('no default exports, enums or barrel files', () => {
    const offending = files
      .filter(
        (file) =>
          /^export default|^(export )?(const )?enum /m.test(file.text) ||
          (file.path.endsWith('/index.ts') && file.path !== 'src/index.ts'),
      )
      .map((file) => file.path);
    expect(offending).toEqual([]);
  });

  test('no declaration takes a list apart that it has just written, as in `const [a, b] = [x, y]`', () => {
    const habit = /\b(const|let) \[[^\]]*\](: [^=]+)? = \[(?!\s*\.\.\.)/;
    expect(files.filter(({ text }) => habit.test(text)).map(({ path }) => path)).toEqual([]);
  });

  test('no module exports a `let`, because the bundles of the package export values', () => {
    expect(files.filter(({ text }) => /^export let /m.test(text)).map(({ path }) => path)).toEqual([]);
  });

  test('every export is imported, or is a type that its own file uses', () => {
    const others = ['test', 'bench', 'examples'].flatMap((folder) => walk(join(ROOT, folder)));
    const importers = [...files, ...[...others, join(ROOT, 'build.ts')].map(load)];
    const imported = new Set(importers.flatMap(importedBy));

    // operationsIn() collects the operations. The declarations of a user's code may have to name the type of a
    // parameter or a result.
    const values = /^export (?:abstract |async )?(?:const|function\*?|class) (\w+)\b(?! = operation\b)/gm;
    const types = /^export (?:interface|type) (\w+)/gm;
    const unusedIn = ({ path, text }: SourceFile): string[] => {
      const namesOf = (declaration: RegExp): string[] =>
        [...text.matchAll(declaration)].map(([, name]) => name as string);
      const code = text.replace(/\/\*.*?\*\/|\/\/ [^\n]*/gs, '');
      const loneTypes = namesOf(types).filter((name) => code.match(new RegExp(`\\b${name}\\b`, 'g'))?.length === 1);
      return [...namesOf(values), ...loneTypes].map((name) => `${path} ${name}`).filter((name) => !imported.has(name));
    };

    const entryPoints = ['src/index.ts', 'src/server.ts', 'src/testing.ts', 'src/nestjs.ts'];
    const modules = files.filter(({ path }) => !entryPoints.includes(path) && !path.endsWith('_pb.ts'));
    expect(modules.flatMap(unusedIn)).toEqual([]);
  });

  test('a path shows whether a file is replicated', () => {
    const graph = new Map(files.map((file) => [file.path, file.imports]));
    // The limits of the state stand beside those of the leader, and the ports are only types.
    const shared = ['src/broker/limits.ts', 'src/broker/ports.ts'];
    const isForbidden = (path: string): boolean =>
      /^src\/(io|broker)\//.test(path) && !isReplicated(path) && !shared.includes(path);
    const replicated = [...graph.keys()].filter(isReplicated);
    const forbiddenIn = (path: string): string[] =>
      (graph.get(path) ?? []).filter(isForbidden).map((next) => `${path} imports ${next}`);
    expect([...replicated, ...shared].flatMap(forbiddenIn)).toEqual([]);

    const reached = new Set(['src/broker/state/state-machine.ts']);
    // The loop also visits the files that it adds.
    for (const path of reached) for (const next of graph.get(path) ?? []) if (isReplicated(next)) reached.add(next);
    expect(reached).toEqual(new Set(replicated));
  });

  test('no replicated file reads the journal, whose beginning can differ between replicas', () => {
    const reads = /\b(findEvents|eventsBetween|eventsFrom)\b/;
    expect(files.filter(({ path, text }) => isReplicated(path) && reads.test(text)).map(({ path }) => path)).toEqual(
      [],
    );
  });

  test('code asks for a capability by its name, not for a feature level by its number', () => {
    const byNumber = /\bFEATURE_LEVELS\b|[fF]eatureLevel(\(\))? [<>]=? \d|\bcommand\(\s*\d+,\s*\d|readonly level = \d/;
    const others = files.filter(({ path }) => path !== 'src/broker/admin/settings/state/feature-level.ts');
    expect(others.filter(({ text }) => byNumber.test(text)).map(({ path }) => path)).toEqual([]);
    const asked = new Set(others.flatMap(({ text }) => text.match(/(?<=\bLevelOf\.)\w+/g) ?? []));
    expect(Object.keys(LevelOf).filter((name) => !asked.has(name))).toEqual([]);
  });

  test('only replicated files and the readers of stored data ask for a capability that every served level has', () => {
    const isAlwaysServed = (name: string): boolean => LevelOf[name as keyof typeof LevelOf] <= LOWEST_SERVED_LEVEL;
    const asked = files
      .filter(({ path }) => !isReplicated(path) && !READERS_OF_STORED_DATA.includes(path))
      .flatMap(({ path, text }) =>
        (text.match(/(?<=\bLevelOf\.)\w+/g) ?? []).filter(isAlwaysServed).map((name) => `${path} ${name}`),
      );
    expect(asked).toEqual([]);
  });

  test('nothing cites papers or seeds that a reader cannot look up', () => {
    const cited = /\b(F\d\d|FAULTS \d+|I\d{1,2}|DESIGN\.md)\b|semantics §|(?<!-)\b[Ss]eeds? \d{3,}/;
    const prose = ['docs', 'test'].flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
        .filter(
          (name) => /\.(md|ts)$/.test(name) && !name.startsWith('unit/golden/') && !name.includes('node_modules/'),
        )
        .map((name) => ({ path: join(folder, name), text: readFileSync(join(ROOT, folder, name), 'utf8') })),
    );
    const citing = [...files, ...prose]
      .filter(({ path }) => path !== 'test/unit/tidy.test.ts')
      .flatMap(({ path, text }) =>
        text.split('\n').flatMap((line, at) => (cited.test(line) ? [`${path}:${at + 1} ${line.trim()}`] : [])),
      );
    expect(citing).toEqual([]);
  });
});
