/** A data directory that this replica must not use. Nothing in it was changed. */
export class LogRefused extends Error {
  override name = 'LogRefused';
}

/** A file belongs to another cluster, or has another format or segment size. */
export class LogForeign extends LogRefused {
  override name = 'LogForeign';
}

/**
 * The error for an intact file, entry or message of a format that this release cannot read.
 * @param what names it, and its format
 */
export const ofOtherRelease = (what: string): LogForeign =>
  new LogForeign(`${what} is not known to this release; start the release that wrote it, or a newer one`);

/**
 * Damage that is not a torn last write of an unclean stop. The range is never truncated or served; it is repaired from
 * peers.
 */
export class LogCorrupt extends LogRefused {
  override name = 'LogCorrupt';
  /** Where the first bad byte range begins. */
  readonly position: number;
  constructor(position: number, reason: string) {
    super(`CommitLog damaged at position ${position}: ${reason}`);
    this.position = position;
  }
}

/**
 * This replica may have lost a vote or acknowledged entries. It must not take part in the group under this incarnation
 * any more.
 */
export class IdentityLost extends LogRefused {
  override name = 'IdentityLost';
}

/** The log ends before a position that was once durable, so the replica may have lost acknowledged entries. */
export class LogShortened extends IdentityLost {
  override name = 'LogShortened';
  /**
   * The log up to this position can be used under a vote floor, with a snapshot that is not newer. null: the log cannot
   * be used.
   */
  readonly endPosition: number | null;
  constructor(message: string, endPosition: number | null = null) {
    super(message);
    this.endPosition = endPosition;
  }
}

/**
 * The machine went down while the log was flushed asynchronously, so acknowledged entries may never have reached the
 * disk.
 */
export class FlushLost extends IdentityLost {
  override name = 'FlushLost';
}

/**
 * Both slots of the hard state are bad, or its file is missing beside a log. Term and vote are unknown, so the replica
 * must not vote.
 */
export class HardStateCorrupt extends IdentityLost {
  override name = 'HardStateCorrupt';
}

/** An earlier failure of a write, sync or truncation made the log unusable. */
export class LogPoisoned extends Error {
  override name = 'LogPoisoned';
}
