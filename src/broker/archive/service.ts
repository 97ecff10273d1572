import type { ArchiveProgress, Hold } from '../../protocol/operations/archive.ts';
import { Op, type RequestBody } from '../../protocol/operations.ts';
import { refuse, refuseUnlessReady, reportChange } from '../answers.ts';
import type { BrokerContext } from '../context.ts';
import { countOverdue } from '../delay/overdue.ts';
import type { AdminHooks } from '../ports.ts';
import { proposeChange } from '../proposals/changes.ts';
import type { PendingCommands } from '../proposals/pending-commands.ts';
import { ANY_REQUEST } from '../refusals/causes.ts';
import type { Session } from '../session.ts';
import type { CommandIn } from '../state/command.ts';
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

/** Handles operators' requests about the archive, and ends the hold after a restore or the stop for another site. */
export class ArchiveService {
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

  sync(session: Session, requestId: number, request: RequestBody<'archiveSync'>): void {
    const { replica, state, leadership } = this.#context;
    if (!leadership.isEstablished && refuseUnlessReady(this.#context, session, requestId)) return;
    if (this.#archive === null) {
      session.refuse(
        requestId,
        'BAD_REQUEST',
        `the leader of broker group ${state.brokerName} has no archive; give it the setting archiveUrl`,
      );
      return;
    }
    const logTimeMs = Math.min(request.logTimeMs || Number.POSITIVE_INFINITY, replica.logTimeMs());
    const isDone = this.#archive.sync(logTimeMs);
    session.respond(Op.archiveSync, requestId, { logTimeMs, isDone, progress: this.#archive.progress() });
  }

  resume(session: Session, requestId: number, { isCheck, takesBack = false }: RequestBody<'clusterResume'>): void {
    const { leadership, state } = this.#context;
    if (leadership.isEstablished && state.archive.supersededBy > 0) {
      this.#resumeSuperseded(session, requestId, takesBack && !isCheck);
      return;
    }
    if (refuseUnlessReady(this.#context, session, requestId)) return;
    const held = this.#hooks.raftStatus().held ?? null;
    if (held === null || isCheck) {
      session.respond(Op.clusterResume, requestId, { held, overdue: null });
      return;
    }
    // The count only informs, so an index that cannot be read must not keep the group held.
    void countOverdue(this.#context)
      .catch(() => null)
      .then((overdue) => this.#endHold(session, requestId, held, overdue));
  }

  /** The higher generation makes the leader claim the group, so that the other site stops if it returns. */
  #resumeSuperseded(session: Session, requestId: number, takesBack: boolean): void {
    const { brokerName, archive } = this.#context.state;
    const response = { held: null, overdue: null, isSuperseded: true };
    if (!takesBack) {
      session.respond(Op.clusterResume, requestId, response);
      return;
    }
    const command = { type: 'reinstated', generation: archive.supersededBy + 1 } as const;
    this.#commands.propose(command, (error) => {
      reportChange(this.#context, session, requestId, 'group reinstated', { brokerName, generation: command.generation }, error);
      if (error === null) session.respond(Op.clusterResume, requestId, response);
      else refuse(this.#context, session, requestId, error, ANY_REQUEST);
    });
  }

  #endHold(session: Session, requestId: number, held: Hold, overdue: number | null): void {
    const { brokerName } = this.#context.state;
    if (refuseUnlessReady(this.#context, session, requestId)) return;
    const asking = { session, requestId, key: null };
    proposeChange(this.#context, this.#commands, asking, {
      op: Op.clusterResume,
      command: { type: 'resume' },
      logged: ['group resume', { brokerName }],
      response: () => ({ held, overdue }),
    });
  }

  /** Leader only. Rejects with a LedgerError. */
  async commit(command: CommandIn<typeof ARCHIVE_COMMANDS, 'historyBegin' | 'superseded' | 'reinstated'>): Promise<void> {
    await this.#commands.commit(command);
  }
}
