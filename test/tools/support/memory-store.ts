import type { ObjectStore } from '../../../src/io/object-store.ts';

/** An object store in memory, whose objects a test can change. */
export class MemoryStore implements ObjectStore {
  readonly url: string;
  readonly objects = new Map<string, Uint8Array>();

  constructor(url = 's3://memory') {
    this.url = url;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    this.objects.set(name, Uint8Array.from(bytes));
  }

  async create(name: string, bytes: Uint8Array): Promise<boolean> {
    if (this.objects.has(name)) return false;
    this.objects.set(name, Uint8Array.from(bytes));
    return true;
  }

  async get(name: string): Promise<Uint8Array | null> {
    return this.objects.get(name)?.slice() ?? null;
  }

  async list(folder: string, after = ''): Promise<string[]> {
    const prefix = folder === '' ? '' : `${folder}/`;
    const below = [...this.objects.keys()].filter((name) => name.startsWith(prefix));
    return [...new Set(below.map((name) => name.slice(prefix.length).split('/')[0] as string))]
      .sort()
      .filter((name) => name > after);
  }

  async delete(name: string): Promise<void> {
    this.objects.delete(name);
  }

  close(): void {}
}
