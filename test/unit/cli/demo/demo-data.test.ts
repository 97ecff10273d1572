import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import {
  cacheDirectory,
  cachedFile,
  directoryOf,
  FLIGHT_DATA,
  PARQUET_READER,
} from '../../../../src/cli/demo/demo-data.ts';

describe("the demo's data set, where the package is not installed", () => {
  let cacheDir: string;
  beforeEach(() => {
    cacheDir = join(mkdtempSync(join(tmpdir(), 'ledgermq-cache-')), 'ledgermq');
  });
  afterEach(() => rmSync(dirname(cacheDir), { recursive: true, force: true }));
  const say = (): void => undefined;

  test('is looked for among the installed packages first', () => {
    for (const { name, version } of [FLIGHT_DATA, PARQUET_READER]) expect(directoryOf(name, version)).toContain(name);
    expect(directoryOf(PARQUET_READER.name, '0.0.0')).toBeNull();
    expect(directoryOf('ledgermq-no-such-package', '1.0.0')).toBeNull();
  });

  test('is fetched once, also by two demos at the same time, and leaves nothing else behind', async () => {
    const asked: string[] = [];
    const install = async (into: string, wanted: string): Promise<void> => {
      asked.push(wanted);
      const data = join(into, 'node_modules', 'vega-datasets', 'data');
      mkdirSync(data, { recursive: true });
      writeFileSync(join(data, 'flights-3m.parquet'), 'rows');
    };
    const files = await Promise.all([1, 2].map(() => cachedFile(FLIGHT_DATA, { cacheDir, say, install })));
    expect(files[0]).toBe(files[1]);
    await cachedFile(FLIGHT_DATA, { cacheDir, say, install });
    expect(asked).toEqual(['vega-datasets@3.3.1', 'vega-datasets@3.3.1']);
    expect(readdirSync(cacheDir)).toEqual(['vega-datasets@3.3.1']);
    // A cache cleaner removes files and leaves their directories.
    rmSync(files[0] as string);
    expect(existsSync(await cachedFile(FLIGHT_DATA, { cacheDir, say, install }))).toBe(true);
  });

  test('a fetch that fails says why, and what can be done without it', async () => {
    const install = () => Promise.reject(new Error('getaddrinfo ENOTFOUND registry'));
    await expect(cachedFile(FLIGHT_DATA, { cacheDir, say, install })).rejects.toThrow(
      'cannot download the data set of the demo: getaddrinfo ENOTFOUND registry; `ledgermq demo --input FILE` sends a file of your own instead',
    );
    expect(readdirSync(cacheDir)).toEqual([]);
  });

  test("is kept in the system's directory for caches", () => {
    expect(cacheDirectory({ XDG_CACHE_HOME: '/c' }, 'linux')).toBe('/c/ledgermq');
    expect(cacheDirectory({ XDG_CACHE_HOME: '' }, 'linux')).toMatch(/\/\.cache\/ledgermq$/);
    expect(cacheDirectory({}, 'darwin')).toMatch(/\/Library\/Caches\/ledgermq$/);
    expect(cacheDirectory({ LOCALAPPDATA: '/local' }, 'win32')).toBe('/local/ledgermq');
  });
});
