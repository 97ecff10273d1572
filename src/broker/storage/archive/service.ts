import { LedgerError } from '../../../protocol/errors.ts';
import type { ArchiveProgress, Suspension } from '../../../protocol/operations/archive.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { AdminHooks } from '../../ports.ts';
import { type Answer, checkReady, type ReadyAnswer } from '../../requests/answers.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { countOverdue } from '../../sending/delay/overdue.ts';
import type { CommandIn } from '../../state/command.ts';
import type { ARCHIVE_COMMANDS } from './commands.ts';

/** What the broker needs of the archive's uploader (src/archive/upload). */
export interface ArchivePort {
  /** Trims that can wait must not remove the log from this position on. */
  neededFrom(): number;
  /** Uploads at once, unless the archive is complete until after this log time. @returns whether it is */
  sync(logTimeMs: number): boolean;
  /** null: this replica does not lead. */
  progress(): ArchiveProgress | null;
}

/** What the broker needs of the watch for another site (src/standby). */
export interface SitePort {
  /** Whether the other site may have taken this broker group over. Clients learn it when they connect. */
  readonly mayBeReplaced: boolean;
  compare(request: RequestBody<'siteStanding'>): ResponseBody<'siteStanding'>;
}

/**
 * Handles operators' requests about the archive, and ends the suspension after a restore or the stop for another site.
 */
export class ArchiveService {
  /** null without the setting standbyOf. */
  site: SitePort | null = null;
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #archive: ArchivePort | null;
  readonly #hooks: AdminHooks;

  constructor(context: BrokerContext, commands: PendingCommands, archive: ArchivePort | null, hooks: AdminHooks) {
    this.#hooks = hooks;
    this.#context = context;
    this.#commands = commands;
    this.#archive = archive;
  }

  /**
   * For `ledgermq archive sync`: starts an upload, and says whether the archive has the log up to a log time. The time
   * 0 stands for the present.
   */
  sync(request: RequestBody<'archiveSync'>): Answer<'archiveSync'> {
    const { replica, state, leadership } = this.#context;
    if (!leadership.isEstablished) checkReady(this.#context);
    if (this.#archive === null)
      throw new LedgerError(
        'BAD_REQUEST',
        `the leader of broker group ${state.brokerName} has no archive; give it the setting archiveUrl`,
      );
    const logTimeMs = Math.min(request.logTimeMs || Number.POSITIVE_INFINITY, replica.logTimeMs());
    const isDone = this.#archive.sync(logTimeMs);
    return { logTimeMs, isDone, progress: this.#archive.progress() };
  }

  /** Answers a client that compares the leaders of two sites, to find the one that is replaced (src/client/sites). */
  standing(request: RequestBody<'siteStanding'>): Answer<'siteStanding'> {
    const { leadership, state } = this.#context;
    if (!leadership.isEstablished) checkReady(this.#context);
    const { generation, supersededBy } = state.archive;
    return this.site?.compare(request) ?? { generation, isStopped: supersededBy > 0, challenge: '' };
  }

  /** For `ledgermq cluster resume`. With `isCheck`, it only reports the suspension (`held`), and changes nothing. */
  resume({ isCheck, takesBack = false, keepsOffsets = false }: RequestBody<'clusterResume'>): Answer<'clusterResume'> {
    const { leadership, state } = this.#context;
    if (leadership.isEstablished && state.archive.supersededBy > 0)
      return this.#resumeSuperseded(takesBack && !isCheck, keepsOffsets);
    checkReady(this.#context);
    const held = this.#hooks.raftStatus().held ?? null;
    return held === null || isCheck ? { held, overdue: null } : this.#endSuspension(held);
  }

  /** The higher generation makes the leader claim the group, so that the other site stops if it returns. */
  #resumeSuperseded(takesBack: boolean, keepsOffsets: boolean): Answer<'clusterResume'> {
    const { brokerName, archive } = this.#context.state;
    const response = { held: null, overdue: null, isSuperseded: true };
    if (!takesBack) return response;
    const generation = archive.supersededBy + 1;
    return change({
      command: { type: 'takenBack', generation, keepsOffsets },
      logged: ['group reinstated', { brokerName, generation }],
      response: () => response,
    });
  }

  async #endSuspension(held: Suspension): Promise<ReadyAnswer<'clusterResume'>> {
    // The count only informs, so an index that cannot be read must not keep the group suspended.
    const overdue = await countOverdue(this.#context).catch(() => null);
    checkReady(this.#context);
    const { brokerName } = this.#context.state;
    return change({
      command: { type: 'resume' },
      logged: ['group resume', { brokerName }],
      response: () => ({ held, overdue }),
    });
  }

  /**
   * Lets the uploader and the watch for the other site write their commands. Leader only. Rejects with a LedgerError.
   */
  async commit(
    command: CommandIn<typeof ARCHIVE_COMMANDS, 'historyBegin' | 'superseded' | 'reinstated'>,
  ): Promise<void> {
    await this.#commands.commit(command);
  }
}
