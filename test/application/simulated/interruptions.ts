import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { TopicAdmin } from '../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { LedgerError } from '../../../src/index.ts';
import type { Io } from '../../../src/io/io.ts';
import { ADMIN } from '../../../src/protocol/access/user.ts';
import { SEAL_MS } from '../../../src/protocol/operations/seals.ts';
import { Op, operationOf, type RequestOp } from '../../../src/protocol/operations.ts';
import { START_PRODUCERS } from '../streams/subscriptions.ts';
import { killedLeader } from './incidents.ts';
import type { Scene } from './scene.ts';

const HOST = 'terminal';
/** By then, the brokers have reopened or completed what a command has left. */
export const SETTLED_MS = SEAL_MS + 2_000;
/** About the time of a request, so that a kill comes before or after its commit. */
const REQUEST_MS = 2;
const NAMES = new Map(Object.entries(Op).map(([name, op]) => [op, name]));
/** These read the state before they change it. */
const CARRYING: readonly RequestOp[] = [Op.moveExpect, Op.moveJobsOut, Op.moveKeysOut, Op.moveKeysIn, Op.moveSettle];

/** The work of a command of the program. It throws if the command would fail. */
export type Command = (topics: TopicAdmin, groups: GroupPort) => Promise<void>;

/**
 * Repeats commands until they succeed. A *step* is a kind of request that changes something, after another such kind.
 * The first time that a command reaches a step, the command or the leader that it asks may be killed.
 */
export class Interruptions {
  readonly #scene: Scene;
  readonly #steps = new Set<string>();
  readonly #killChance: number;
  #lastMs = -Infinity;

  /** @param killChance at each step */
  constructor(scene: Scene, killChance: number) {
    this.#killChance = killChance;
    this.#scene = scene;
  }

  async run(command: Command): Promise<void> {
    const { application, random } = this.#scene;
    while (!(await this.#attempt(command))) await application.sleep(random.between(0, SETTLED_MS));
  }

  /** @returns whether it has succeeded @throws its error, unless a kill or an open transaction explains that */
  async #attempt(command: Command): Promise<boolean> {
    const { production, random, log } = this.#scene;
    const beganMs = production.nowMs;
    const io = await new Promise<Io>((resolve) => production.sites.machine(HOST).start(resolve));
    const core = openCore(production.clientOptions(io, ADMIN), HOST);
    const ended = Promise.withResolvers<unknown>();
    let interruption = Promise.resolve();
    let isOver = false;
    const end = (how: unknown): void => {
      isOver = true;
      ended.resolve(how);
    };
    const groups = watched(new GroupPort(core), async (step, brokerName, ask) => {
      if (!this.#steps.has(step) && !random.chance(this.#killChance)) this.#steps.add(step);
      if (this.#steps.has(step)) return ask();
      // The command would pass its other steps while the last victim is down.
      const before = interruption;
      interruption = before.then(() =>
        isOver || this.#steps.has(step) ? undefined : this.#interrupt(step, brokerName, () => end('killed')),
      );
      await before;
      return (await Promise.all([ask(), core.sleep(2 * REQUEST_MS)]))[0];
    });

    command(new TopicAdmin(groups), groups).then(() => end('done'), end);
    const how = await ended.promise;
    production.sites.kill(HOST);
    await interruption;

    if (how === 'done' || how === 'killed') return how === 'done';
    if (!(how instanceof LedgerError)) throw how;
    if (how.code !== 'IN_PROGRESS' && beganMs > this.#lastMs + SETTLED_MS) throw how;
    log(`  the command fails: ${how.message}`);
    if (how.code === 'IN_PROGRESS') this.#scene.application.setup.flags.add(START_PRODUCERS);
    return false;
  }

  async #interrupt(step: string, brokerName: string, killCommand: () => void): Promise<void> {
    const { application, production, random, log } = this.#scene;
    this.#steps.add(step);
    const victims = random.pick([['command'], ['leader'], ['command', 'leader']]);
    await application.sleep(random.between(0, REQUEST_MS));

    log(`  ${step} at ${brokerName} kills: ${victims.join(', ')}`);
    if (victims.includes('command')) killCommand();
    if (victims.includes('leader')) await killedLeader(this.#scene, brokerName).happen();
    this.#lastMs = production.nowMs;
  }
}

function watched(
  groups: GroupPort,
  atStep: <T>(step: string, brokerName: string, ask: () => Promise<T>) => Promise<T>,
): GroupPort {
  let last: RequestOp = Op.hello;
  return groups.through((request, send) => {
    const { brokerName, op } = request;
    if (operationOf(op)?.answeredBy !== 'leader' && !CARRYING.includes(op)) return send(request);
    const step = `${NAMES.get(op)} after ${NAMES.get(last)}`;
    last = op;
    return atStep(step, brokerName, () => send(request));
  });
}
