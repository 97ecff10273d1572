import { Op } from '../../protocol/operations.ts';
import { Property } from '../../protocol/properties.ts';
import { notify } from '../callbacks/notify.ts';
import type { ClientCore } from '../client-core.ts';
import type { ReceivedMessage } from '../messages/message.ts';

/** If no broker has told its time, no message is expired: handling one too many is the smaller harm. */
export function isExpired(core: Pick<ClientCore, 'router'>, message: ReceivedMessage): boolean {
  const { expiresAtMs } = message;
  return expiresAtMs !== undefined && expiresAtMs <= (core.router.logTimes.nowMs(message.brokerName) ?? 0);
}

/** Whether the message is the replay of another group's dead letter, for that group alone. */
export function isForOtherGroup(group: string, message: ReceivedMessage): boolean {
  try {
    return (message.property(Property.onlyGroup) ?? group) !== group;
  } catch {
    // Its properties cannot be decoded, so it is no replay. The consumer makes it a dead letter.
    return false;
  }
}

/** Finds the expired messages of a consumer group, and reports them to the program and to the brokers. */
export class Expiry {
  readonly #core: ClientCore;
  readonly #group: string;
  readonly #isStream: boolean;
  readonly #onExpired: ((message: ReceivedMessage) => void) | null;
  /** Messages of this turn of the event loop, by broker group and topic. */
  readonly #unreported = new Map<string, Map<string, number>>();

  /** @param isStream its commits cannot say that a message was skipped, unlike the acknowledgements of a worker */
  constructor(
    core: ClientCore,
    group: string,
    onExpired: ((message: ReceivedMessage) => void) | null = null,
    { isStream = false } = {},
  ) {
    this.#core = core;
    this.#group = group;
    this.#isStream = isStream;
    this.#onExpired = onExpired;
  }

  /**
   * Call it just before an attempt. @param isDecided the broker has found it expired
   * @returns true if it has expired or is for another group: the caller must then acknowledge it without the attempt
   */
  skips(message: ReceivedMessage, isDecided = false): boolean {
    if (isForOtherGroup(this.#group, message)) return true;
    if (!isDecided && !isExpired(this.#core, message)) return false;
    const { clock } = this.#core.io;
    const { brokerName, topic } = message;
    if (this.#unreported.size === 0) clock.defer(() => this.#report());
    const counts = this.#unreported.get(brokerName) ?? new Map<string, number>();
    this.#unreported.set(brokerName, counts.set(topic, (counts.get(topic) ?? 0) + 1));
    if (this.#onExpired !== null) notify(clock, this.#onExpired, message);
    return true;
  }

  /** One attempt each, whatever its result: a repetition could count twice, and no delivery depends on the counts. */
  #report(): void {
    const { router, requestTimeoutMs } = this.#core;
    for (const [brokerName, counts] of this.#unreported) {
      for (const [topic, messages] of counts) {
        const report = { group: this.#group, topic, messages, isSkipped: !this.#isStream };
        router.leader(brokerName)?.request(Op.groupExpired, report, requestTimeoutMs, () => undefined);
      }
    }
    this.#unreported.clear();
  }
}
