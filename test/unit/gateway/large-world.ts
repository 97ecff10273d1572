import { vi } from 'vitest';
import type { Session } from '../../../src/broker/requests/session.ts';
import type { GatewayLimits } from '../../../src/gateway/limits.ts';
import { NativeGateway } from '../../../src/gateway/native.ts';
import { decodeBrokerFrame, encodeRequest } from '../../../src/protocol/frame.ts';
import type { Assignment } from '../../../src/protocol/operations/groups.ts';
import { Op, PushKind, type RequestOp, type Requests } from '../../../src/protocol/operations.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { BrokerHarness } from '../../tools/support/fake-broker.ts';
import { FakeClock, FakeNet } from '../../tools/support/gateway/fake-world.ts';

export const QUEUES = 12_000;
export const JOIN = { group: 'g', member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
const ROWS_PER_TURN = 4_096;

/** A leader behind a gateway. Only turns of the gateway's own clock continue its frames. */
export async function world(limits: Partial<GatewayLimits> = {}) {
  const leader = BrokerHarness.ready({ T: QUEUES });
  const clock = new FakeClock();
  const net = new FakeNet();
  const opened = vi.spyOn(leader.broker, 'opened');
  const scheduler = countingScheduler(clock, ROWS_PER_TURN);
  const gateway = await NativeGateway.listen({
    clock,
    scheduler,
    net,
    handler: leader.broker,
    host: '',
    port: 0,
    limits,
  });
  const settle = (): void => {
    leader.replica.settle();
    leader.clock.runDeferred();
  };
  const client = () => {
    const connection = net.connect();
    const ops: RequestOp[] = [];
    const ask = <O extends RequestOp>(op: O, body: Requests[O]): void => {
      connection.receive(encodeRequest(op, ops.push(op), 0, body));
      while (connection.paused) clock.endTurn();
      settle();
    };
    /** The bodies that were sent since the last call. */
    const read = (): unknown[] =>
      connection.sent.splice(0).map((bytes) => {
        const frame = decodeBrokerFrame(bytes, (id) => ops[id - 1]);
        return frame.kind === 'push' ? frame.push.body : frame.kind === 'response' ? frame.body : frame;
      });
    ask(Op.hello, { minVersion: 1, maxVersion: 1, clientId: 'c', namespace: '', zone: '', agent: '' });
    read();
    return { connection, ask, read, session: opened.mock.lastCall?.[0] as Session };
  };
  /** @returns how many turns it took */
  const finish = (): number => {
    let turns = 0;
    for (; gateway.counts().pendingRequests > 0; turns++) {
      clock.endTurn();
      settle();
    }
    return turns;
  };
  /** Pushes a frame whose steps each take a turn. */
  const pushLong = (session: Session, steps = 10): void =>
    session.pushInSteps(PushKind.goAway, function* () {
      for (let step = 0; step < steps; step++) if (scheduler.shouldYield(ROWS_PER_TURN)) yield;
      return { error: 0, detail: '' };
    });
  return { pushLong, leader, clock, gateway, client, finish, epoch: () => leader.machine.groups.named('g')?.epoch };
}

export const shapeOf = (body: unknown): number[] => {
  const { epoch, queues, revoking } = body as Assignment;
  return [epoch, queues.length, revoking.length];
};
