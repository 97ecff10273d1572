import type { FrameConnection, FrameHandlers } from '../io/net.ts';
import { NodeNet } from '../io/node/net.ts';

/** A network that reaches some brokers under other addresses than those that they advertise to their clients. */
export class InnerNet extends NodeNet {
  readonly #addresses: Readonly<Record<string, string>>;

  /** @param addresses by the address for clients */
  constructor(addresses: Readonly<Record<string, string>>) {
    super();
    this.#addresses = addresses;
  }

  override dialFrames(url: string, maxFrameBytes: number, handlers: FrameHandlers): FrameConnection {
    return super.dialFrames(this.#addresses[url] ?? url, maxFrameBytes, handlers);
  }
}
