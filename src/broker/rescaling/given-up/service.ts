import { unlessAssertion } from '../../../base/assert.ts';
import { GROUP_MARKS, givenUpRemedy } from '../../../protocol/group-mark.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { ClusterGossip } from '../../../routing/gossip-port.ts';
import type { LeaderNotePort } from '../../../routing/leader-notes.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Answer } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';

/** The part of gossip that knows which broker groups run. */
export type ClusterMembers = Pick<ClusterGossip, 'exclude' | 'groups' | 'members' | 'onMember'>;

const REPEAT_MS = 200;

/**
 * # Broker groups that were given up
 *
 * An operator *gives up* a broker group that is down, with `ledgermq cluster remove --force`. Such a group cannot store
 * its own removal, so the others store it. Their routes leave out that group and its topics, even if it starts again.
 * Their leaders then tell its leader, which stores the same and marks its group as removed. From then on the group
 * refuses sends and is missing in its own routes, too. It deletes nothing, so that an operator can take it back, or
 * salvage its log.
 */
export class GivenUpService implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #notes: LeaderNotePort;
  readonly #cluster: ClusterMembers | undefined;
  readonly #endListener: (() => void) | undefined;
  #isLeaving = false;
  dueMs = 0;
  slot = -1;

  /** @param cluster missing: there are no other broker groups */
  constructor(context: BrokerContext, commands: PendingCommands, notes: LeaderNotePort, cluster?: ClusterMembers) {
    this.#context = context;
    this.#commands = commands;
    this.#notes = notes;
    this.#cluster = cluster;

    const { givenUp } = context.state;
    givenUp.listen((brokerName, isGivenUp) => cluster?.exclude(brokerName, isGivenUp));
    notes.listen('givenUp', ({ peer }) => void this.#leave(peer).catch(unlessAssertion));
    this.#endListener = cluster?.onMember(({ broker }) => {
      if (givenUp.has(broker.brokerName)) this.#schedule(0);
    });
  }

  giveUp({ brokerName, isUndo }: RequestBody<'groupGiveUp'>): Answer<'groupGiveUp'> {
    return change({
      command: { type: 'groupGiveUp', brokerName, isUndo },
      logged: [isUndo ? 'group open' : 'group remove forced', { brokerName }],
      response: () => {
        this.#schedule(0);
        return {};
      },
    });
  }

  /** The given-up broker groups of which a replica runs. */
  returned(): string[] {
    const { givenUp } = this.#context.state;
    if (givenUp.isEmpty) return [];

    const running = (this.#cluster?.members() ?? []).filter(({ state }) => state !== 'dead');
    const names = new Set(running.map(({ broker }) => broker.brokerName));
    return [...names].filter((brokerName) => givenUp.has(brokerName));
  }

  becameReady(): void {
    this.due();
  }

  /** Tells each given-up broker group that runs again of its removal, until gossip shows that it has stored that. */
  due(): void {
    const { brokerName: own, givenUp } = this.#context.state;
    if (givenUp.has(own)) return;

    const knowsIt = (peer: string): boolean =>
      this.#cluster?.groups().find(({ brokerName }) => brokerName === peer)?.isRemoved === true;
    const unaware = this.returned().filter((peer) => !knowsIt(peer));
    for (const peer of unaware) this.#notes.send('givenUp', { peer, topic: '', group: '' });
    if (unaware.length > 0) this.#schedule(REPEAT_MS);
  }

  #schedule(delayMs: number): void {
    const { deadlines, leadership } = this.#context;
    if (leadership.ready) deadlines.set(this, delayMs);
  }

  /**
   * Takes this broker group out of the cluster, after the leader of `peer` has said in a `givenUp` leader note that an
   * operator has given it up. The last step marks the group as `removed`. The other leaders repeat their leader notes
   * only until gossip shows them that mark. If it were written first and this leader then died, no leader note would
   * make the next leader complete the other steps.
   */
  async #leave(peer: string): Promise<void> {
    const { leadership, metrics, state } = this.#context;
    const { brokerName } = state;
    const hasLeft = state.givenUp.has(brokerName) && GROUP_MARKS[state.setting('groupMark')] === 'removed';
    // A group that was given up itself has only outdated knowledge.
    if (this.#isLeaving || !leadership.ready || hasLeft || state.givenUp.has(peer)) return;

    this.#isLeaving = true;
    try {
      await this.#commands.commit({ type: 'groupGiveUp', brokerName, isUndo: false });
      await this.#commands.commit({ type: 'setSetting', name: 'groupMark', value: GROUP_MARKS.indexOf('removed') });
      metrics.event('group given up', { from: peer, remedy: givenUpRemedy(brokerName) });
    } finally {
      this.#isLeaving = false;
    }
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
  }

  close(): void {
    this.leadershipLost();
    this.#endListener?.();
    this.#context.state.givenUp.listen(null);
  }
}
