import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';

const CHECK_MS = 1_000;
/**
 * The pause after a sweep that has removed keys. A million keys of ended jobs then go in a few seconds, and most of
 * that time is left for other work.
 */
const NEXT_SWEEP_MS = 5;

/**
 * Proposes `jobKeysSweep` while many rows of job keys belong to ended jobs. Apply also sweeps before it adds keys
 * (state/job-keys.ts), but that stops when the sends do. A queue that has worked off its backlog would then keep the
 * memory, and look full to its operator.
 */
export class KeySweeper implements Lifecycle, Deadline {
  dueMs = 0;
  slot = -1;
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  #isProposed = false;

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  afterApply(): void {
    const { deadlines, leadership, state } = this.#context;
    if (this.slot < 0 && state.jobKeys.size > 0 && leadership.ready) deadlines.set(this, CHECK_MS);
  }

  due(): void {
    const { deadlines, leadership, state } = this.#context;
    if (this.#isProposed || !leadership.ready || !state.jobKeys.needsSweep(state.logTimeMs)) return;
    this.#isProposed = true;
    this.#commands.propose({ type: 'jobKeysSweep' }, (error, [swept = 0]) => {
      this.#isProposed = false;
      if (error === null && swept > 0) deadlines.set(this, NEXT_SWEEP_MS);
    });
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
  }

  close(): void {
    this.leadershipLost();
  }
}
