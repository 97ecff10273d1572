import type { Task } from '../../../base/task.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { GroupHeartbeatRequest } from '../../../protocol/operations/groups.ts';
import type { HandoverWait } from '../../../protocol/operations/seals.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { LeaderNote, LeaderNotePort } from '../../../routing/leader-notes.ts';
import { topicShareOf } from '../../admin/topics/state/topic-records.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { keyRatesUsedForMs } from '../../jobs/controls/key-rate-use.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Answer } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { CommandOf } from '../../state/commands.ts';
import { tokenAt } from '../../state/tokens.ts';
import type { MemberState } from '../../streams/groups/state/groups.ts';
import { KEEP_TOKENS } from './state/commands.ts';
import { filterOfIds, idsOfFilter, type KeyFilter } from './state/key-filter.ts';
import { endAt, type Seal } from './state/seals.ts';
import { unfinishedKeysIn, unfinishedQueues } from './unfinished-keys.ts';

const CHECK_MS = 200;
/** The least time between two searches for unfinished keys, each of which passes over all keys that wait. */
const KEY_SEARCH_MS = 1_000;
/**
 * The longest pause before a leader repeats that it has finished. It can be long, because the broker group that
 * finishes last tells the others at once. A repetition only makes up for a lost leader note or a new leader.
 */
const MAX_REPEAT_MS = 10_000;
/**
 * The most leader notes in one check. A larger burst could displace gossip's pings in the receiver's socket buffer.
 */
const MAX_NOTES_PER_CHECK = 100;

/** What this leader knows of one consumer group at one seal. */
interface Wait {
  /**
   * The other broker groups that have reported that the consumer group has finished there, each with its fencing token
   * at that time.
   */
  readonly tokens: Map<string, number>;
  /** The last report of each other broker group that had not finished: its unfinished keys, and its fencing token. */
  readonly peerKeys: Map<string, { readonly keys: KeyFilter; readonly token: number }>;
  /**
   * The unfinished keys here at the previous search. If keys have a rate, this older filter is used, so that a key
   * which has just finished waits for one more interval.
   */
  seen: KeyFilter | null;
  /** From when the consumer group counts as finished here. This and the next two times are monotonic. */
  finishedAtMs: number | null;
  /** The time of the next search for unfinished keys. */
  searchAtMs: number;
  /** When the leader next reports that it has finished. The pause, `repeatMs`, doubles each time. */
  tellAtMs: number;
  repeatMs: number;
  /** A `sealsPass` is proposed and not applied yet. */
  isPassing: boolean;
}

/**
 * Lets a consumer group pass a seal when it has finished all messages before it, here and in the other broker groups.
 * These are steps 3 and 4 of the overview in `service.ts`.
 *
 * While seals exist, the leader checks every waiting group each CHECK_MS. It exchanges two kinds of leader notes with
 * the other broker groups: `finished`, and `stragglers` with the keys that are still unfinished. What it learns is not
 * replicated, so a new leader asks again.
 */
export class SealWaits implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #notes: LeaderNotePort;
  readonly #wakePulls: (group: string) => void;
  /** By seal and consumer group. The entries go with their seal, or with the leadership. */
  #waits = new WeakMap<Seal, Map<string, Wait>>();
  /** The members whose heartbeats say that they handle a queue's messages side by side, and so need no order. */
  readonly #unordered = new WeakSet<MemberState>();
  #isChecking = false;
  /** How many further leader notes the present check may send. */
  #notesLeft = 0;
  dueMs = 0;
  slot = -1;

  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    notes: LeaderNotePort,
    wakePulls: (group: string) => void,
  ) {
    this.#context = context;
    this.#commands = commands;
    this.#notes = notes;
    this.#wakePulls = wakePulls;
    notes.listen('finished', (note) => this.#heard(note));
    notes.listen('stragglers', (note) => this.#heard(note));
  }

  afterApply(): void {
    const { deadlines, leadership, state } = this.#context;
    if (!state.seals.isIdle && this.slot < 0 && !this.#isChecking && leadership.ready) deadlines.set(this, CHECK_MS);
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#waits = new WeakMap();
    this.#isChecking = false;
  }

  due(): void {
    const { leadership, scheduler } = this.#context;
    this.#isChecking = true;
    scheduler.spawn(this.#checkAll(), { priority: 'background', signal: leadership.signal });
  }

  *#checkAll(): Task {
    const { scheduler, state } = this.#context;
    this.#notesLeft = MAX_NOTES_PER_CHECK;
    for (const seal of state.seals.all()) {
      for (const group of seal.waiting) {
        this.#check(seal, group);
        this.#checkUnordered(seal, group);
        this.#checkUnfinishedKeys(seal, group);
        if (scheduler.shouldYield()) yield;
      }
    }
    this.#isChecking = false;
    this.afterApply();
  }

  /** If the group has finished here, passes the seal, or asks the broker groups that have not reported their finish. */
  #check(seal: Seal, group: string): void {
    const { clock, state } = this.#context;
    const topic = state.topics.withId(seal.topicId);
    if (topic === undefined || !this.#isFinishedHere(topic, seal, group)) return;

    const wait = this.#waitOf(seal, group);
    const awaited = this.#awaitedPeers(topic, seal, group);
    const highest = Math.max(state.tokens.of(state.appliedIndex), ...wait.tokens.values());
    if (awaited.length === 0) this.#pass(topic, seal, group, this.#tokenAbove(highest, seal));
    else if (clock.monotonicMs() >= wait.tellAtMs && this.#notesLeft > 0) {
      this.#notesLeft -= awaited.length;
      wait.repeatMs = Math.min(2 * wait.repeatMs, MAX_REPEAT_MS);
      wait.tellAtMs = clock.monotonicMs() + wait.repeatMs;
      for (const peer of awaited) this.#tell({ peer, topic: topic.name, group, version: seal.version, wantsAnswer: 1 });
    }
  }

  /**
   * The fencing token for a wait that an operator ends. The peers may be down, so the clock gives
   * one above theirs. A closed broker group keeps its tokens, or its older messages would fence out the newer ones of
   * the open groups.
   */
  #earlyToken(seals: readonly Seal[]): number {
    return seals.some(({ isOpen }) => isOpen) ? tokenAt(this.#context.replica.logTimeMs()) : KEEP_TOKENS;
  }

  /**
   * The fencing token with which a consumer group goes on, given the highest one that the broker groups have named. A
   * closed broker group keeps its tokens, for the reason at #earlyToken().
   */
  #tokenAbove(named: number, seal: Seal): number {
    return seal.isOpen ? named : KEEP_TOKENS;
  }

  #isFinishedHere(topic: TopicState, seal: Seal, group: string): boolean {
    const { clock, state } = this.#context;
    if (unfinishedQueues(state, topic, seal, group).length > 0) return false;
    const wait = this.#waitOf(seal, group);
    wait.finishedAtMs ??= clock.monotonicMs() + this.#restMs(topic, seal, group);
    return clock.monotonicMs() >= wait.finishedAtMs;
  }

  /**
   * How long a finished key must still wait before its next message starts elsewhere, to keep its rate. When a whole
   * job queue moves, the loan of its limit (`../loans/state.ts`) ensures that instead.
   */
  #restMs(topic: TopicState, { purpose }: Seal, group: string): number {
    return purpose === 'order' ? keyRatesUsedForMs(this.#context, group, topic) : 0;
  }

  /** Tells the peers which keys are unfinished here, and frees the keys that are unfinished nowhere. */
  #checkUnfinishedKeys(seal: Seal, group: string): void {
    const { clock, state } = this.#context;
    const topic = state.topics.withId(seal.topicId);
    const wait = this.#waitOf(seal, group);
    if (topic === undefined || wait.isPassing || clock.monotonicMs() < wait.searchAtMs || this.#notesLeft <= 0) return;

    const queues = unfinishedQueues(state, topic, seal, group);
    const seen = unfinishedKeysIn(this.#context, queues, seal, group);
    const restMs = seen === null ? 0 : this.#restMs(topic, seal, group);
    let all = restMs > 0 ? wait.seen : seen;
    wait.seen = seen;
    wait.searchAtMs = clock.monotonicMs() + Math.max(KEY_SEARCH_MS, restMs);
    if (all === null) return;

    if (queues.length > 0) {
      const note = {
        topic: topic.name,
        group,
        version: seal.version,
        token: state.tokens.of(state.appliedIndex),
        ids: idsOfFilter(all),
      };
      this.#notesLeft -= seal.peers.length;
      for (const peer of seal.peers) this.#notes.send('stragglers', { ...note, peer });
    }

    let token = Math.max(0, ...wait.tokens.values());
    for (const peer of this.#awaitedPeers(topic, seal, group)) {
      const told = wait.peerKeys.get(peer);
      if (told === undefined) return;
      all |= told.keys;
      token = Math.max(token, told.token);
    }
    if (all !== seal.unfinishedKeys.get(group)) this.#freeOthers(seal, group, all, this.#tokenAbove(token, seal));
  }

  /**
   * Lets all keys pass that are not in the filter. The filter applies only once the entry that raises the fencing
   * tokens is applied. Otherwise a key's newer message could get a lower token than its older one had in another broker
   * group.
   */
  #freeOthers(seal: Seal, group: string, unfinishedKeys: KeyFilter, token: number): void {
    this.#commands.propose(passing(group, [], token), (error) => {
      if (error === null) seal.unfinishedKeys.set(group, unfinishedKeys);
    });
  }

  /**
   * The broker groups that have not reported their finish. One that has left the placement is not awaited: its messages
   * are gone.
   */
  #awaitedPeers({ placement }: TopicState, seal: Seal, group: string): string[] {
    const { tokens } = this.#waitOf(seal, group);
    return seal.peers.filter((peer) => !tokens.has(peer) && topicShareOf(placement, peer) !== undefined);
  }

  #waitOf(seal: Seal, group: string): Wait {
    const waits = this.#waits.get(seal) ?? new Map<string, Wait>();
    const wait = waits.get(group) ?? {
      tokens: new Map(),
      peerKeys: new Map(),
      seen: null,
      finishedAtMs: null,
      searchAtMs: Number.NEGATIVE_INFINITY,
      tellAtMs: Number.NEGATIVE_INFINITY,
      repeatMs: CHECK_MS / 2,
      isPassing: false,
    };
    this.#waits.set(seal, waits.set(group, wait));
    return wait;
  }

  #tell(note: Omit<LeaderNote<'finished'>, 'token'>): void {
    const { tokens, appliedIndex } = this.#context.state;
    this.#notes.send('finished', { ...note, token: tokens.of(appliedIndex) });
  }

  #heard(note: LeaderNote<'finished'> | LeaderNote<'stragglers'>): void {
    const { leadership, state } = this.#context;
    const { peer, group, version, token, ids = [] } = note;
    const topic = state.topics.named(note.topic);
    if (!leadership.ready || topic === undefined || topic.version <= version) return;

    const isFinished = 'wantsAnswer' in note;
    const seal = state.seals.of(topic.id).find((each) => each.version === version && each.waiting.has(group));
    // The peer waits for this broker group. If the consumer group has finished here, or has no such seal, say so.
    if ((!isFinished || note.wantsAnswer === 1) && (seal === undefined || this.#isFinishedHere(topic, seal, group)))
      this.#tell({ peer, topic: topic.name, group, version, wantsAnswer: 0 });
    if (seal === undefined) return;

    const wait = this.#waitOf(seal, group);
    if (isFinished) wait.tokens.set(peer, token);
    else {
      wait.peerKeys.set(peer, { keys: filterOfIds(ids), token });
      seal.byKey.add(group);
    }
    this.#check(seal, group);
  }

  #pass({ name: topic }: TopicState, seal: Seal, group: string, token: number): void {
    const wait = this.#waitOf(seal, group);
    if (wait.isPassing) return;
    wait.isPassing = true;
    this.#commands.propose(passing(group, [seal], token), (error) => {
      wait.isPassing = false;
      if (error !== null) return;
      this.#wakePulls(group);
      for (const peer of seal.peers) this.#tell({ peer, topic, group, version: seal.version, wantsAnswer: 0 });
    });
  }

  /** Records that a member needs no order, if its heartbeat says so (see #checkUnordered()). */
  heartbeat({ group, member, isUnordered }: GroupHeartbeatRequest): void {
    const found = isUnordered === true ? this.#context.state.groups.named(group)?.members.get(member) : undefined;
    if (found !== undefined) this.#unordered.add(found);
  }

  /** One member that handles a queue's messages side by side shows that its group needs no order. */
  #checkUnordered(seal: Seal, group: string): void {
    const { controls, groups, topics } = this.#context.state;
    const topic = topics.withId(seal.topicId);
    if (topic === undefined || controls.of(group)?.settings.order !== undefined) return;

    const isUnordered = (member: MemberState): boolean =>
      this.#unordered.has(member) && member.topics.includes(topic.name);
    if ([...(groups.named(group)?.members.values() ?? [])].some(isUnordered))
      this.#pass(topic, seal, group, KEEP_TOKENS);
  }

  /**
   * Answers `ledgermq group end-wait`: the group passes all its seals here at once, and its keys may lose their order.
   */
  end({ group }: RequestBody<'groupEndWait'>): Answer<'groupEndWait'> {
    const { state } = this.#context;
    if (state.groups.named(group) === undefined)
      throw new LedgerError('GROUP_NOT_FOUND', `consumer group ${group} does not exist`);
    const seals = state.seals.all().filter(({ waiting }) => waiting.has(group));
    const topics = [...new Set(seals.flatMap(({ topicId }) => state.topics.withId(topicId)?.name ?? []))];
    if (topics.length === 0) return { topics };
    return change({
      command: passing(group, seals, this.#earlyToken(seals)),
      logged: ['consumer group end wait', { group, topics: topics.join() }],
      response: () => {
        this.#wakePulls(group);
        return { topics };
      },
    });
  }

  /** The seals at which the group stops, and behind which it has messages here. */
  describe(group: string, stopsAt: (seal: Seal) => boolean): HandoverWait[] {
    const { brokerName, seals, topics } = this.#context.state;
    return seals.all().flatMap((seal) => {
      const topic = topics.withId(seal.topicId) as TopicState;
      if (
        !seal.waiting.has(group) ||
        !stopsAt(seal) ||
        topic.queues.every((queue) => endAt(seal, queue) === queue.nextOffset)
      )
        return [];
      const own = this.#isFinishedHere(topic, seal, group) ? [] : [brokerName];
      const queueIds = unfinishedQueues(this.#context.state, topic, seal, group).map(({ queueId }) => queueId);
      return {
        topic: topic.name,
        kind: 'seal',
        brokerNames: [...own, ...this.#awaitedPeers(topic, seal, group)],
        queueIds,
      };
    });
  }
}

function passing(group: string, seals: readonly Seal[], token: number): CommandOf<'sealsPass'> {
  return { type: 'sealsPass', group, seals: seals.map(({ topicId, version }) => [topicId, version]), token };
}
