import { sleep } from '../../io/waits.ts';
import { bool, list, map, text } from '../../protocol/schema.ts';
import type { Fork } from '../operating/forks.ts';
import { Refusal, type Site } from '../operating/survey.ts';
import { folderOf } from '../register.ts';

const SAVE_MS = 5_000;
/** Longer than SAVE_MS and the timeout of a send together. A run that is silent for so long has ended. */
const SILENT_MS = 45_000;
const POLL_MS = 1_000;
const KEYS_PER_PAGE = 5_000;
const NUMBER_DIGITS = 10;

const page = map({ run: text, isLast: bool, keys: list(text, 2 * KEYS_PER_PAGE) });

/**
 * What the replays of one lost tail have dealt with. It is in the store, because the site that serves forgets a
 * finished job, and because the next run may be on another machine. Its pages are numbered, and created only if their
 * name is free, so one run writes at a time. All methods reject with a StoreError.
 */
export class ReplayJournal {
  readonly #site: Site;
  readonly #folder: string;
  readonly #run: string;
  readonly #keys = new Set<string>();
  #unsaved: string[] = [];
  #pages = 0;
  #isFree = true;
  /** Monotonic time at which the last page was found or written. */
  #changedMs = 0;

  /** @param run unique for this command */
  constructor(site: Site, { brokerName, generation, branch }: Fork, run: string) {
    this.#site = site;
    this.#folder = `${folderOf(site)}/replays/${brokerName}-${generation}-${branch?.point.logTimeMs}`;
    this.#run = run;
  }

  /** Whether an earlier run has dealt with it. */
  has(key: string): boolean {
    return this.#keys.has(key);
  }

  add(key: string): void {
    this.#unsaved.push(key);
  }

  async read(): Promise<void> {
    for (let next = await this.#nextPage(); next !== null; next = await this.#nextPage()) {
      for (const key of next.keys) this.#keys.add(key);
      this.#turn(next.isLast);
    }
  }

  /** Waits until no other run writes. @param onWait may throw to end the wait */
  async begin(onWait: () => void): Promise<void> {
    const { clock } = this.#site;
    for (;;) {
      await this.read();
      if ((this.#isFree || clock.monotonicMs() - this.#changedMs >= SILENT_MS) && (await this.#write(false))) return;
      onWait();
      await sleep(clock, POLL_MS);
    }
  }

  /** Call it before each send. Rejects with a Refusal if another run has taken over. */
  async keep(): Promise<void> {
    const isDue = this.#unsaved.length >= KEYS_PER_PAGE || this.#site.clock.monotonicMs() - this.#changedMs >= SAVE_MS;
    if (isDue && !(await this.#write(false)))
      throw new Refusal('another `standby replay` has taken over, and sends the rest', []);
  }

  async end(): Promise<void> {
    await this.#write(true);
  }

  async #write(isLast: boolean): Promise<boolean> {
    const bytes = Buffer.from(JSON.stringify({ run: this.#run, isLast, keys: this.#unsaved }));
    // An attempt whose answer was lost may have taken the name.
    if (!(await this.#site.store.create(this.#nextName, bytes)) && (await this.#nextPage())?.run !== this.#run)
      return false;
    this.#unsaved = [];
    this.#turn(isLast);
    return true;
  }

  #turn(isLast: boolean): void {
    this.#pages++;
    this.#isFree = isLast;
    this.#changedMs = this.#site.clock.monotonicMs();
  }

  get #nextName(): string {
    return `${this.#folder}/${String(this.#pages + 1).padStart(NUMBER_DIGITS, '0')}`;
  }

  async #nextPage(): Promise<ReturnType<typeof page> | null> {
    const bytes = await this.#site.store.get(this.#nextName);
    return bytes && page(JSON.parse(new TextDecoder().decode(bytes)), this.#nextName);
  }
}
