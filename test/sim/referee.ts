import { decodeRequest } from '../../src/protocol/frame.ts';
import { Op } from '../../src/protocol/operations.ts';
import { FabricatedChecker } from './checkers/fabricated.ts';
import type { Acked } from './checkers/lost.ts';
import { OffsetBackChecker } from './checkers/offset-back.ts';
import { OwnersChecker } from './checkers/owners.ts';
import { ReadersChecker } from './checkers/readers.ts';
import { TopicsChecker } from './checkers/topics.ts';
import { ClientObserver } from './client-observer.ts';
import { peekOp } from './frame-peek.ts';
import { GroupReferee } from './group-referee.ts';
import type { NetWatcher, SimNet } from './net.ts';
import type { SimProcess } from './process.ts';
import type { SimScheduler } from './scheduler.ts';

/** All checkers of a run, for single groups and across groups, and the observers that feed them. */
export class Referee implements NetWatcher {
  readonly readers = new ReadersChecker();
  readonly fabricated = new FabricatedChecker();
  readonly offsets = new OffsetBackChecker();
  readonly owners = new OwnersChecker();
  readonly topics = new TopicsChecker();
  /** Messages whose storage was acknowledged to a client. */
  readonly acked: Acked[] = [];
  /** `queue@offset` of each message that the consumer group has handled. */
  readonly handled = new Set<string>();
  readonly #passedOn = new Set<number>();
  readonly #groups: GroupReferee[] = [];
  /** Group of each process that has written; null: a client. */
  readonly #groupOfProcess = new Map<SimProcess, GroupReferee | null>();
  readonly #clients: ClientObserver;
  readonly #scheduler: SimScheduler;

  constructor(scheduler: SimScheduler, net: SimNet) {
    this.#scheduler = scheduler;
    this.#clients = new ClientObserver(this);
    net.watcher = this;
  }

  get hasIsolation(): boolean {
    return this.#clients.hasIsolation;
  }

  group(brokerName: string): GroupReferee {
    const group = new GroupReferee(brokerName, this.#scheduler);
    this.#groups.push(group);
    return group;
  }

  of(brokerName: string): GroupReferee {
    return this.#groups.find((group) => group.brokerName === brokerName) as GroupReferee;
  }

  written(
    connection: number,
    from: SimProcess,
    to: SimProcess,
    isFromDialler: boolean,
    frames: boolean,
    bytes: Uint8Array,
  ): void {
    // Fails the run directly: the process under test could swallow an exception.
    try {
      const [sender, receiver] = [this.#groupOf(from), this.#groupOf(to)];
      if (!frames) sender?.peerWritten(connection, from, to, bytes);
      else if (isFromDialler) {
        if (receiver !== null && !this.#isPassedOn(connection, to, bytes))
          this.#clients.toBroker(connection, receiver.brokerName, bytes);
      } else if (sender !== null) this.#clients.toClient(connection, sender, sender.idOf(from), bytes);
    } catch (error) {
      this.#scheduler.fail(error);
    }
  }

  /**
   * Whether the receiver only relays this connection. Its requests are checked on the next hop, at the replica that
   * answers them.
   */
  #isPassedOn(connection: number, to: SimProcess, frame: Uint8Array): boolean {
    if (peekOp(frame) === Op.hello) {
      const request = decodeRequest(frame);
      const wanted = 'op' in request && request.op === Op.hello ? request.body.relay : undefined;
      if (wanted !== undefined && new URL(wanted).hostname !== to.name) this.#passedOn.add(connection);
    }
    return this.#passedOn.has(connection);
  }

  #groupOf(process: SimProcess): GroupReferee | null {
    let group = this.#groupOfProcess.get(process);
    if (group === undefined) {
      group = this.#groups.find((each) => each.idOf(process) !== 0) ?? null;
      this.#groupOfProcess.set(process, group);
    }
    return group;
  }
}
