import { FIRST_LEVEL_FORMAT } from '../../log/metadata/meta.ts';

/** The promises resolve with true when their file is durable, and with false if the replica stops before. */
export interface LevelGuardPorts {
  /** Makes the level the format of meta.json. */
  markDirectory(level: number): Promise<boolean>;
  saveSnapshot(): Promise<boolean>;
  /** `level` has risen. */
  raised(): void;
  failed(error: unknown): void;
}

/**
 * Keeps older releases out of a data directory whose feature level was raised. Otherwise they would notice the raise
 * only when they apply its entry. By then they have recovered the log without the files that they do not know, and have
 * written to it.
 *
 * Every release checks the format in meta.json before it changes anything, so that format is the level. The releases up
 * to level 10 read only format 1, and must be able to open a directory of their own level. A raise to one of those
 * levels is followed by a snapshot instead, which a release that is too old refuses before it opens the log.
 */
export class LevelGuard {
  readonly #state: { readonly featureLevel: number };
  #ports: LevelGuardPorts | null = null;
  #level = 0;
  #wantedLevel = 0;

  constructor(state: { readonly featureLevel: number }) {
    this.#state = state;
  }

  /**
   * The level whose files may be written: no release below it opens the log. Until start(), the state is that of a
   * snapshot.
   */
  get level(): number {
    return this.#ports === null ? this.#state.featureLevel : this.#level;
  }

  /** Call it before the first entry is applied. */
  start(ports: LevelGuardPorts): void {
    this.#level = this.level;
    // A snapshot can be ahead of meta.json, after a crash or if the leader sent it.
    this.#wantedLevel = Math.min(this.#level, FIRST_LEVEL_FORMAT - 1);
    this.#ports = ports;
    this.applied();
  }

  /** Entries were applied, or a snapshot was installed. */
  applied(): void {
    const ports = this.#ports;
    const level = this.#state.featureLevel;
    if (ports === null || level <= this.#wantedLevel) return;
    this.#wantedLevel = level;
    const guarded = level >= FIRST_LEVEL_FORMAT ? ports.markDirectory(level) : ports.saveSnapshot();
    guarded.then((isGuarded) => {
      if (!isGuarded) return;
      this.#level = Math.max(this.#level, level);
      ports.raised();
    }, ports.failed);
  }
}
