import type { ControlsNotice, GroupSettings } from '../../protocol/operations/group-controls.ts';
import type { ConsumerSettings, OverriddenSettings } from './consumer-settings.ts';

/**
 * What a member knows of its group's controls. Each broker group has its own copy, and they differ while a change is on
 * its way. The member is paused while any of them says so, and takes each setting from the first one that has it.
 */
export class MemberControls {
  readonly #settings: ConsumerSettings;
  /** The values of the consumer's own options. */
  readonly #own: OverriddenSettings;
  readonly #byBroker = new Map<string, ControlsNotice>();

  /** @param settings changed in place: all parts of the consumer read them for each message */
  constructor(settings: ConsumerSettings) {
    const { ordered, maxReconsumeTimes, retryBackoff, groupSettings } = settings;
    this.#settings = settings;
    this.#own = { ordered, maxReconsumeTimes, retryBackoff, groupSettings };
  }

  get isPaused(): boolean {
    return [...this.#byBroker.values()].some(({ isPaused }) => isPaused);
  }

  /** @param notice undefined: the broker group has no controls for the group @returns whether anything has changed */
  take(brokerName: string, notice: ControlsNotice | undefined): boolean {
    if (JSON.stringify(notice) === JSON.stringify(this.#byBroker.get(brokerName))) return false;
    if (notice === undefined) this.#byBroker.delete(brokerName);
    else this.#byBroker.set(brokerName, notice);
    const own = this.#own;
    const group: GroupSettings = Object.assign({}, ...[...this.#byBroker.values()].reverse());
    const retries = group.order === undefined ? own.maxReconsumeTimes : this.#settings.maxReconsumeTimesInOrder;
    Object.assign(this.#settings, {
      ordered: own.ordered || group.order !== undefined,
      maxReconsumeTimes: group.maxAttempts === undefined ? retries : group.maxAttempts - 1,
      // The brokers use the group's delays for messages that are sent back without one.
      retryBackoff: group.retryDelaysMs === undefined ? own.retryBackoff : null,
      groupSettings: group,
    } satisfies OverriddenSettings);
    return true;
  }
}
