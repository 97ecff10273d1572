import { type Disk, DiskError } from '../../io/disk.ts';

const FORBIDDEN = 'the user of this process may not read it; change its owner or permissions';
const MISSING = 'there is no such file; correct the path';

/** Errors that stay until an operator acts, with their remedies. */
const REMEDIES: Readonly<Record<string, string>> = {
  ENOENT: MISSING,
  ENOTDIR: MISSING,
  ELOOP: MISSING,
  ENAMETOOLONG: MISSING,
  EACCES: FORBIDDEN,
  EPERM: FORBIDDEN,
  EISDIR: 'it is a directory; name the file in it',
  ESPIPE: 'it is a pipe, which cannot be read again; name a file',
};

/** A file could not be read for a reason that may pass, such as an I/O error. The setting may be right. */
export class ReadFailed extends Error {
  override name = 'ReadFailed';
}

/**
 * Reads the file that a setting names, up to `maxBytes`.
 * @throws Error that names the setting, the file and the remedy; ReadFailed
 */
export async function readSettingFile(
  disk: Disk,
  setting: string,
  path: string,
  maxBytes: number,
): Promise<Uint8Array> {
  try {
    const file = await disk.open(path, { access: 'read' });
    try {
      const bytes = Buffer.alloc(maxBytes);
      return bytes.subarray(0, await file.read(bytes, 0));
    } finally {
      await file.close();
    }
  } catch (error) {
    const remedy = error instanceof DiskError ? REMEDIES[error.code] : undefined;
    const text = `${setting} ${path} cannot be read: ${remedy ?? (error as Error).message}`;
    throw remedy === undefined ? new ReadFailed(text, { cause: error }) : new Error(text);
  }
}
