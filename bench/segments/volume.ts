import { execFileSync } from 'node:child_process';
import { mkdirSync, truncateSync, writeFileSync } from 'node:fs';

/** Mounts an empty ext4 file system at `path` until the result is disposed. Its image is a sparse file beside it. */
export function createVolume(path: string, sizeBytes: number): Disposable {
  if (process.getuid?.() !== 0) throw new Error('this measurement mounts volumes: run it as root');
  const image = `${path}.ext4`;
  writeFileSync(image, '');
  truncateSync(image, sizeBytes);
  mkdirSync(path);
  execFileSync('mkfs.ext4', ['-q', image]);
  execFileSync('mount', ['-o', 'loop', image, path]);
  return { [Symbol.dispose]: () => void execFileSync('umount', ['--lazy', path]) };
}
