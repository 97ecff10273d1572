import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Command } from '../../state/commands.ts';
import { type SettingName, settingLevel } from './state/settings.ts';

type SettingCommand = Extract<Command, { type: 'setSetting' | 'delayLevelsSet' }>;

/** Delay before a rejected setting is proposed again: the disk may be full, or too many entries may be uncommitted. */
const RETRY_MS = 1_000;

/**
 * Brings the settings of this replica's configuration, such as the retention, into the replicated state. Apply may not
 * read a configuration, because those of the replicas can differ. So each new leader proposes the settings in which its
 * configuration differs from the state.
 */
export class ConfiguredSettings implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #settings: Partial<Record<SettingName, number>>;
  /** Delay of each level, ms; null: keep the levels in the log. */
  readonly #delaysMs: readonly number[] | null;
  /** Feature level up to which this leadership has proposed settings; 0 = none yet. */
  #level = 0;
  /** Rejected proposals, to be repeated. */
  #refused: SettingCommand[] = [];
  dueMs = 0;
  slot = -1;

  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    settings: Partial<Record<SettingName, number>>,
    delaysMs: readonly number[] | null,
  ) {
    this.#context = context;
    this.#commands = commands;
    this.#settings = settings;
    this.#delaysMs = delaysMs;
  }

  /**
   * Called after each run of applied entries. Proposes the settings once in a leadership. After a raise of the feature
   * level, it proposes those that the old level did not support.
   */
  afterApply(): void {
    const { state, leadership } = this.#context;
    const { featureLevel } = state;
    if (!leadership.ready || this.#level === featureLevel) return;
    const before = this.#level;
    this.#level = featureLevel;
    const isNew = (level: number): boolean => level > before && level <= featureLevel;
    for (const [name, value] of Object.entries(this.#settings) as [SettingName, number][])
      if (isNew(settingLevel(name)) && state.setting(name) !== value)
        this.#propose({ type: 'setSetting', name, value });
    const delaysMs = this.#delaysMs;
    if (delaysMs !== null && before === 0 && String(delaysMs) !== String(state.timers.levels.delaysMs))
      this.#propose({ type: 'delayLevelsSet', delaysMs });
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#level = 0;
    this.#refused = [];
  }

  due(): void {
    for (const command of this.#refused.splice(0)) this.#propose(command);
  }

  #propose(command: SettingCommand): void {
    const { deadlines, leadership, metrics } = this.#context;
    this.#commands.propose(command, (error, _results, index) => {
      if (error !== null && index === 0 && leadership.ready) {
        this.#refused.push(command);
        deadlines.set(this, RETRY_MS);
      } else if (command.type === 'delayLevelsSet') {
        metrics.event('delay levels changed', { levels: command.delaysMs.length, error: error ?? '' });
      } else metrics.event('setting changed', { name: command.name, value: command.value, error: error ?? '' });
    });
  }
}
