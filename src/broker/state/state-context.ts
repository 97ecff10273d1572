import type { SettingName } from '../admin/settings/state/settings.ts';
import type { ApplyListener, MessageIdIndex } from '../ports.ts';
import type { DeliveryReference } from '../sending/references/state/delivery.ts';

/**
 * What the state machine offers to every table, beside the other tables.
 *
 * Each table gets the state machine itself as its `tables`, and declares the part that it uses in an interface `Tables`
 * of its own file. Most tables are created before the ones that they use, so they read `tables` when they work, not in
 * their constructor.
 */
export interface StateContext {
  readonly brokerName: string;
  readonly featureLevel: number;
  /** Index of the entry that is being applied, or else of the last one. */
  readonly appliedIndex: number;
  readonly logTimeMs: number;
  /** Apply writes this index, but no decision may depend on it. */
  readonly ids: MessageIdIndex;
  /** The services of this replica; null until they are registered. */
  readonly listener: ApplyListener | null;
  setting(name: SettingName): number;
  /**
   * Appends the messages of a reference to its queue.
   * @param position of the reference in the log
   * @returns the offset of the first message, or −1 if the queue was deleted
   */
  placeReference(reference: DeliveryReference, position: number, logTimeMs: number): number;
}
