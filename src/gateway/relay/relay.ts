import type { PeerSecrets } from '../../config/peer-secrets.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { FrameConnection, Net } from '../../io/net.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import { ERRORS, LedgerError } from '../../protocol/errors.ts';
import { type BrokerFrame, decodeBrokerFrame, encodePush, encodeRequest } from '../../protocol/frame.ts';
import { Op, PushKind, type ResponseBody } from '../../protocol/operations.ts';
import { type Origin, vouch } from './origin.ts';
import { Pipe } from './pipe.ts';

/** Time to reach the replica. Shorter than a client waits for its hello by default, so that it learns the reason. */
const OPEN_TIMEOUT_MS = 2_500;
/** The default limit of clients. */
const MAX_FRAME_BYTES = 64 * 1024 * 1024;
/** Request ids of the two steps of Op.relay. */
const Step = { nonce: 1, proof: 2 } as const;

/**
 * unknown: no route has the address. unreachable: the dial failed. refused: the replica did not accept the relay.
 * limit: too many relays. congested: all relays together held too many bytes.
 */
export type RelayFailure = 'unknown' | 'unreachable' | 'refused' | 'limit' | 'congested';

/** What a relay needs from its broker. */
export interface RelayOwner {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly net: Pick<Net, 'dialFrames'>;
  readonly secrets: PeerSecrets;
  /** Counters of forwarded bytes. */
  readonly bytesTo: { replica: number; client: number };
  failed(failure: RelayFailure): void;
  /** Both connections are closed. */
  ended(relay: Relay): void;
}

/**
 * A client's connection that is passed on to another replica. After the handshake with that replica, frames are not
 * looked at.
 */
export class Relay {
  readonly origin: Origin;
  readonly #owner: RelayOwner;
  readonly #client: FrameConnection;
  readonly #replica: FrameConnection;
  readonly #up: Pipe;
  readonly #down: Pipe;
  readonly #timer: Timer;
  #state: 'opening' | 'open' | 'failed' = 'opening';
  #openSockets = 2;

  /** @param url of a replica, from this broker's own routes */
  constructor(owner: RelayOwner, client: FrameConnection, origin: Origin, url: string) {
    this.origin = origin;
    this.#owner = owner;
    this.#client = client;
    this.#replica = owner.net.dialFrames(url, MAX_FRAME_BYTES, {
      onOpen: (replica) => replica.send(encodeRequest(Op.relay, Step.nonce, 0, {})),
      onFrame: (_, frame) => this.#fromReplica(frame),
      onClose: (_, reason) => this.#replicaClosed(reason),
    });
    this.#up = new Pipe(owner.scheduler, client, this.#replica);
    this.#down = new Pipe(owner.scheduler, this.#replica, client);
    this.#timer = owner.clock.setTimer(OPEN_TIMEOUT_MS, () => this.#fail('unreachable', 'it did not answer in time'));
  }

  get heldBytes(): number {
    return this.#up.heldBytes + this.#down.heldBytes;
  }

  fromClient(frame: Uint8Array): void {
    this.#owner.bytesTo.replica += frame.length;
    this.#up.receive(frame);
  }

  clientClosed(): void {
    this.#down.discard();
    if (this.#state === 'open') this.#up.end();
    else this.#abandon();
    this.#socketClosed();
  }

  /** Closes both connections, and drops the frames in both directions. */
  destroy(): void {
    this.#abandon();
    this.#down.discard();
    this.#client.destroy();
  }

  #fromReplica(frame: Uint8Array): void {
    if (this.#state === 'open') {
      this.#owner.bytesTo.client += frame.length;
      this.#down.receive(frame);
      return;
    }
    try {
      if (this.#state === 'opening') this.#onHandshake(decodeBrokerFrame(frame, () => Op.relay));
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      this.#fail('refused', 'it does not answer as a broker');
    }
  }

  #onHandshake(answer: BrokerFrame): void {
    if (answer.kind === 'push' && answer.push.kind === PushKind.goAway) {
      this.#fail('refused', answer.push.body.detail);
    } else if (answer.kind !== 'response')
      throw new LedgerError('BAD_REQUEST', 'the replica did not answer the handshake of the relay');
    else if (answer.requestId === Step.nonce) {
      const client = vouch(this.origin, (answer.body as ResponseBody<'relay'>).nonce, this.#owner.secrets);
      this.#replica.send(encodeRequest(Op.relay, Step.proof, 0, { client }));
    } else {
      this.#state = 'open';
      this.#owner.clock.clearTimer(this.#timer);
      this.#down.open();
      this.#up.open();
    }
  }

  #replicaClosed(reason = 'the connection was refused or ended'): void {
    this.#fail('unreachable', reason);
    if (this.#state === 'open') {
      this.#up.discard();
      this.#down.end();
    }
    this.#socketClosed();
  }

  #fail(failure: RelayFailure, reason: string): void {
    if (this.#state !== 'opening') return;
    this.#owner.failed(failure);
    this.#abandon();
    dismiss(this.#client, `the relaying broker cannot use the replica: ${reason}`);
  }

  #abandon(): void {
    this.#state = 'failed';
    this.#owner.clock.clearTimer(this.#timer);
    this.#up.discard();
    this.#replica.destroy();
  }

  #socketClosed(): void {
    if (--this.#openSockets === 0) this.#owner.ended(this);
  }
}

/** Tells a client why its connection is not passed on, and closes it. */
export function dismiss(client: FrameConnection, detail: string): void {
  client.send(encodePush(PushKind.goAway, { error: ERRORS.NO_ROUTE.number, detail: detail.slice(0, 1024) }));
  client.close();
}
