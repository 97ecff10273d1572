import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { passedDirectory } from './git.ts';

/** Remembers between runs which checks have passed: a file for each, with its number of tests. */
export class PassedChecks {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
    mkdirSync(directory, { recursive: true });
  }

  /** @returns 0 if the check has not passed */
  countOf(name: string): number {
    const file = this.#fileOf(name);
    return existsSync(file) ? Number(readFileSync(file, 'utf8')) : 0;
  }

  /** Does nothing if the files have changed during the run: the check then says nothing about the commit. */
  add(name: string, count: number): void {
    if (passedDirectory() === this.#directory) writeFileSync(this.#fileOf(name), String(count));
  }

  #fileOf(name: string): string {
    return join(this.#directory, encodeURIComponent(name));
  }
}
