import { type Disagreement, findDisagreements } from '../../client/admin/stored-settings.ts';
import { answerPage } from '../../dashboard/answers/dispatch.ts';
import type { PageName, Pages } from '../../dashboard/api/pages.ts';
import { clusterOf } from '../../dashboard/cluster.ts';
import { Refusal } from '../../dashboard/refusal.ts';
import { Query } from '../../dashboard/rows.ts';
import { type Sources, sourcesOf } from '../../dashboard/sources.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { brokersOf } from '../connection/brokers.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import type { ClientFlags } from '../input/options.ts';
import { adviseIfLeaderless } from '../output/leaderless-group.ts';
import { note } from '../output/output.ts';

/** The answers behind the dashboard's pages, for commands that show the same. */
export class PageAnswers {
  readonly #context: Context;
  readonly #session: AdminSession;
  readonly #sources: Sources;

  private constructor(context: Context, session: AdminSession, sources: Sources) {
    this.#context = context;
    this.#session = session;
    this.#sources = sources;
  }

  /** @throws CommandError (unreachable) */
  static async open(context: Context, flags: ClientFlags): Promise<PageAnswers> {
    const brokers = brokersOf(context, flags);
    const session = await AdminSession.connect(brokers, context);
    return new PageAnswers(context, session, sourcesOf(clusterOf(session.core, brokers.endpoints)));
  }

  /**
   * Reads the backlogs of the consumer groups. A page shows those that are late with its next refresh, but a command
   * has none.
   */
  async readBacklogs(): Promise<void> {
    const { lists, backlogs } = this.#sources;
    await backlogs.complete((await lists.groups.get()).value.groups.values());
  }

  /** @throws CommandError, LedgerError */
  async of<P extends PageName>(
    page: P,
    fields: Readonly<Record<string, string | number | undefined>> = {},
  ): Promise<Pages[P]> {
    const given = Object.entries(fields).map(([name, value]): [string, string] => [name, String(value ?? '')]);
    try {
      return (await answerPage(this.#sources, page, new Query(new URLSearchParams(given)))) as Pages[P];
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      throw new CommandError(error.code === 'BAD_REQUEST' ? Exit.usage : Exit.failed, error.message);
    }
  }

  /**
   * Compares the settings that each broker group stores for itself.
   * @param silent broker groups that are not asked again
   */
  async disagreements(silent: Pages[PageName]['failed']): Promise<readonly Disagreement[]> {
    const { port } = this.#session;
    const names = (await port.brokerNames()).filter((name) => !silent.some(({ brokerName }) => brokerName === name));
    const { disagreements, failed } = await findDisagreements(port, names);
    for (const { brokerName, error } of failed)
      note(this.#context, `the settings of broker group ${brokerName} were not compared: ${error.message}`);
    if (failed.length > 0) this.#context.exit = Exit.failed;
    return disagreements;
  }

  /** Prints each broker group that is missing in the answer, and sets the exit code if there is one. */
  endWith({ failed }: Pages[PageName]): void {
    for (const { brokerName, code, message } of failed)
      note(this.#context, `broker group ${brokerName}: ${code}: ${message}`);
    for (const each of failed) adviseIfLeaderless(this.#context, each);
    if (failed.length > 0) this.#context.exit = Exit.failed;
  }

  [Symbol.dispose](): void {
    this.#session.close();
  }
}
