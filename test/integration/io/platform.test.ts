import type * as fs from 'node:fs';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { NodeDisk } from '../../../src/io/node/disk.ts';
import { type PlatformSources, platformOf } from '../../../src/io/node/platform.ts';

/** fs.rename that fails this many times, as on Windows while a scanner has the file open. */
const refused = vi.hoisted(() => ({ times: 0 }));
vi.mock('node:fs', async (original) => {
  const real = await original<typeof fs>();
  return {
    ...real,
    rename: (from: string, to: string, done: (error: Error | null) => void) => {
      if (refused.times-- > 0) done(Object.assign(new Error('refused'), { code: 'EPERM' }));
      else real.rename(from, to, done);
    },
  };
});

/** A machine that has only the given files and command outputs. */
function machine(answers: Readonly<Record<string, string>>): PlatformSources {
  const answer = (question: string): Promise<string> =>
    question in answers
      ? Promise.resolve(answers[question] as string)
      : Promise.reject(Object.assign(new Error(question), { code: 'ENOENT' }));
  return { readFile: answer, run: (program, args) => answer([program, ...args].join(' ')) };
}

const UUID = '0f5b2a3c-6f0e-4a55-9d0e-0c3d0a3d2b11';
const WINDOWS_QUESTION =
  'reg query HKLM\\SYSTEM\\CurrentControlSet\\Control\\Session Manager\\Memory Management\\PrefetchParameters /v BootId';

describe('operating systems', () => {
  test('the boot has a number of its own on each', async () => {
    const linux = machine({ '/proc/sys/kernel/random/boot_id': `${UUID}\n` });
    const mac = machine({ '/usr/sbin/sysctl -n kern.bootsessionuuid': `${UUID.toUpperCase()}\n` });
    const windows = machine({
      [WINDOWS_QUESTION]: '\r\nHKEY_LOCAL_MACHINE\\SYSTEM\\…\r\n    BootId    REG_DWORD    0x1f3\r\n\r\n',
    });
    expect(await platformOf('linux', linux).bootId()).toBe(UUID);
    expect(await platformOf('darwin', mac).bootId()).toBe(UUID.toUpperCase());
    expect(await platformOf('win32', windows).bootId()).toBe('0x1f3');
  });

  test('where nothing tells boots apart, the number is the same within a process and no other one', async () => {
    for (const system of ['linux', 'darwin', 'win32', 'freebsd']) {
      const id = await platformOf(system, machine({})).bootId();
      expect(id, system).toMatch(/^unknown-.{36}$/);
      expect(await platformOf(system, machine({})).bootId()).toBe(id);
    }
  });

  test('a failure that may pass is no new boot', async () => {
    const full = {
      ...machine({}),
      readFile: () => Promise.reject(Object.assign(new Error('too many open files'), { code: 'EMFILE' })),
    };
    await expect(platformOf('linux', full).bootId()).rejects.toThrow('too many open files');
  });

  test('a process is asked for the one that started it', async () => {
    expect(await platformOf('linux', machine({ '/proc/7/stat': '7 (a (b) c) S 5 7 7 0 -1' })).parentOf(7)).toEqual({
      name: 'a (b) c',
      parentPid: 5,
    });
    for (const name of ['/bin/sh', '-sh', 'sh'])
      expect(await platformOf('darwin', machine({ 'ps -o ppid=,comm= -p 7': `    5 ${name}\n` })).parentOf(7)).toEqual({
        name: 'sh',
        parentPid: 5,
      });
    expect(await platformOf('win32', machine({})).parentOf(7)).toBeNull();
    expect(await platformOf().parentOf(process.pid)).toMatchObject({ parentPid: process.ppid });
  });

  test("users' configuration lies where the system keeps it", () => {
    for (const system of ['linux', 'darwin', 'freebsd']) {
      const { configDirectory } = platformOf(system, machine({}));
      expect(configDirectory({ HOME: '/home/ann' })).toBe('/home/ann/.config');
      expect(configDirectory({ HOME: '/home/ann', XDG_CONFIG_HOME: '/etc/ann' })).toBe('/etc/ann');
      expect(configDirectory({ HOME: '/home/ann', XDG_CONFIG_HOME: 'relative' })).toBe('/home/ann/.config');
      expect(configDirectory({ HOME: '' })).toBeNull();
    }
    const { configDirectory } = platformOf('win32', machine({}));
    expect(configDirectory({ HOME: '/c/ann', APPDATA: 'C:\\ann\\Roaming' })).toBe('C:\\ann\\Roaming');
    expect(configDirectory({})).toBeNull();
  });

  describe('files', () => {
    let root: string;
    beforeEach(() => {
      root = mkdtempSync(join(tmpdir(), 'ledgermq-platform-'));
    });
    afterEach(() => rmSync(root, { recursive: true, force: true }));

    test('a rename that Windows refuses for a moment is asked for again; elsewhere a refusal is final', async () => {
      for (const [system, times] of [
        ['win32', 3],
        ['linux', 0],
      ] as const) {
        const disk = new NodeDisk({ root, platform: platformOf(system, machine({})) });
        await disk.mkdir(system);
        refused.times = times;
        await disk.rename(system, `${system}-renamed`);
        refused.times = times === 0 ? 1 : 1_000;
        await expect(disk.rename(`${system}-renamed`, system)).rejects.toMatchObject({ code: 'EPERM' });
        refused.times = 0;
      }
    });

    for (const system of ['darwin', 'win32', 'freebsd']) {
      test(`as ${system} has them: each durable write is followed by a sync, and names are kept as the system keeps them`, async () => {
        const disk = new NodeDisk({ root, platform: platformOf(system, machine({})) });
        expect(await disk.durableMode('.')).toBe('fdatasync');
        await disk.mkdir('a/b');
        const file = await disk.open('a/b/log', { access: 'readwrite', create: true, durable: true });
        const synced = vi.spyOn(file, 'sync');
        await file.write(new Uint8Array([1, 2, 3]), 5);
        expect(synced).toHaveBeenCalledOnce();
        await file.close();
        await disk.syncDirectory('a/b');
        await disk.rename('a/b/log', 'a/log');
        await disk.remove('a');
        expect(await disk.list('.')).toEqual([]);
        // A directory that Windows would refuse to sync is not even opened there.
        const missing = disk.syncDirectory('missing');
        if (system === 'win32') await missing;
        else await expect(missing).rejects.toThrow('ENOENT');
      });
    }
  });
});
