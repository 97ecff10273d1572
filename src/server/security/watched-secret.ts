import type { Timer } from '../../io/clock.ts';
import type { Io } from '../../io/io.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { readSecret } from './secret-file.ts';

/** Time between two reads of the file. */
const REREAD_MS = 30_000;
/**
 * How long the former secret still works after a change. Kubernetes needs up to two minutes to change the file in all
 * pods.
 */
const FORMER_MS = 600_000;

export interface SecretSource<T> {
  /** Name of the setting that names the file. */
  readonly setting: string;
  /** Not empty. */
  readonly path: string;
  /** Makes from the text what a check needs. @throws Error that says what is wrong with the text */
  readonly parse: (text: string) => T | Promise<T>;
}

interface Secret<T> {
  readonly text: string;
  readonly parsed: T;
}

/**
 * A secret whose file can change while the broker runs. After a change, the former secret works for another 10 minutes,
 * so that programs and other machines have time to get the new one. If the file cannot be used, this is reported, and
 * nothing changes.
 */
export class WatchedSecret<T> {
  readonly #source: SecretSource<T>;
  readonly #io: Pick<Io, 'clock' | 'disk'>;
  readonly #event: ReportEvent;
  #current: Secret<T>;
  #former: Secret<T> | null = null;
  #formerTimer: Timer | null = null;
  #rereadTimer: Timer | null = null;
  #changed: () => void = () => undefined;
  #closed = false;

  private constructor(source: SecretSource<T>, io: Pick<Io, 'clock' | 'disk'>, event: ReportEvent, secret: Secret<T>) {
    this.#source = source;
    this.#io = io;
    this.#event = event;
    this.#current = secret;
  }

  /** Reads the file once; watch() reads it again. @throws Error that names the setting, the file and the remedy */
  static async open<T>(
    source: SecretSource<T>,
    io: Pick<Io, 'clock' | 'disk'>,
    event: ReportEvent,
  ): Promise<WatchedSecret<T>> {
    return new WatchedSecret(source, io, event, await load(source, io, null));
  }

  /** The secrets that work now, at most two, as the source parsed them. */
  get accepted(): readonly T[] {
    return [this.#current, ...(this.#former === null ? [] : [this.#former])].map(({ parsed }) => parsed);
  }

  /** @param changed called after each change of `accepted` */
  watch(changed: () => void = () => undefined): void {
    this.#changed = changed;
    this.#arm();
  }

  close(): void {
    this.#closed = true;
    for (const timer of [this.#rereadTimer, this.#formerTimer]) if (timer !== null) this.#io.clock.clearTimer(timer);
  }

  #arm(): void {
    this.#rereadTimer = this.#io.clock.setTimer(REREAD_MS, () => {
      void this.#reread().then(() => {
        if (!this.#closed) this.#arm();
      });
    });
  }

  async #reread(): Promise<void> {
    let secret: Secret<T>;
    try {
      secret = await load(this.#source, this.#io, this.#current);
    } catch (error) {
      this.#event('secret refused', { reason: (error as Error).message, inUse: 'the former secret' });
      return;
    }
    if (secret !== this.#current && !this.#closed) this.#replace(secret);
  }

  #replace(secret: Secret<T>): void {
    const { clock } = this.#io;
    this.#former = this.#current;
    this.#current = secret;
    if (this.#formerTimer !== null) clock.clearTimer(this.#formerTimer);
    this.#formerTimer = clock.setTimer(FORMER_MS, () => {
      this.#formerTimer = null;
      this.#former = null;
      this.#changed();
    });
    const { setting, path } = this.#source;
    this.#event('secret changed', {
      setting,
      file: path,
      formerWorksUntil: new Date(clock.wallMs() + FORMER_MS).toISOString(),
    });
    this.#changed();
  }
}

/** @returns `current` if the file still has its text */
async function load<T>(
  { setting, path, parse }: SecretSource<T>,
  { disk }: Pick<Io, 'disk'>,
  current: Secret<T> | null,
): Promise<Secret<T>> {
  const text = (await readSecret(disk, setting, path)) as string;
  if (text === current?.text) return current;
  try {
    return { text, parsed: await parse(text) };
  } catch (error) {
    throw new Error(`${setting} ${path}: ${(error as Error).message}`);
  }
}
