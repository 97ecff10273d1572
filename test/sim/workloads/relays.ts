import type { Io } from '../../../src/io/io.ts';
import type { FrameConnection, FrameHandlers, Net } from '../../../src/io/net.ts';
import { consumerActor, producerActor, type Stage } from '../actors.ts';
import { Prng } from '../prng.ts';
import type { Workload, WorkloadActor } from './workload.ts';

const BALANCER = 'ws://balancer:7460';
/** A dial to this machine gets no answer; one to this port of the client's own machine is refused. */
const DEAD_ENDS = ['ws://nowhere:7460', 'ws://127.0.0.1:1'];
/** The balancer gives up a broker that does not accept a connection within this time. */
const CONNECT_MS = 500;

/**
 * Runs an actor outside the cluster: it reaches only a load balancer, which passes each connection to a random broker.
 */
function outside(actor: WorkloadActor): WorkloadActor {
  return (io: Io, stage: Stage) => {
    const prng = new Prng(io.random.u32());
    const deadEnd = prng.pick(DEAD_ENDS);
    const dialFrames = (url: string, maxFrameBytes: number, handlers: FrameHandlers): FrameConnection => {
      if (url !== BALANCER) return io.net.dialFrames(deadEnd, maxFrameBytes, handlers);
      const timer = io.clock.setTimer(CONNECT_MS, () => connection.destroy());
      const onOpen = (opened: FrameConnection): void => {
        io.clock.clearTimer(timer);
        handlers.onOpen?.(opened);
      };
      const connection = io.net.dialFrames(prng.pick(stage.endpoints), maxFrameBytes, { ...handlers, onOpen });
      return connection;
    };
    return actor(
      { ...io, net: { dialFrames } as Net },
      Object.create(stage, { endpoints: { value: [BALANCER] } }) as Stage,
    );
  };
}

/**
 * The producers and consumers of every run, through relays. The general checkers judge: nothing is lost, reordered or
 * stored twice.
 */
export function makeRelays(): Workload {
  return {
    actors: [producerActor, producerActor, producerActor, consumerActor].map(outside),
    config: { peerSecret: 'secret of the simulation' },
    unfinished: () => null,
    judge: () => undefined,
  };
}
