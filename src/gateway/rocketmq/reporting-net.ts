import type { FrameConnection, FrameHandlers } from '../../io/net.ts';
import type { DialTls } from '../../io/node/dial-tls.ts';
import { NodeNet } from '../../io/node/net.ts';

export type UnverifiedListener = (endpoint: string, reason: string) => void;

/**
 * A network that reports brokers whose certificates it rejects. RocketMQ's clients see only a timeout, so the operator
 * must be told.
 */
export class ReportingNet extends NodeNet {
  readonly #onUnverified: UnverifiedListener;

  constructor(dialTls: DialTls | undefined, onUnverified: UnverifiedListener) {
    super({}, dialTls);
    this.#onUnverified = onUnverified;
  }

  override dialFrames(url: string, maxFrameBytes: number, handlers: FrameHandlers): FrameConnection {
    return super.dialFrames(url, maxFrameBytes, {
      onOpen: (connection) => handlers.onOpen?.(connection),
      onFrame: (connection, frame) => handlers.onFrame(connection, frame),
      onClose: (connection, reason, kind) => {
        if (reason !== undefined && kind === 'unverified') this.#onUnverified(url, reason);
        handlers.onClose(connection, reason, kind);
      },
    });
  }
}
