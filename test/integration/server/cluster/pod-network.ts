import { resolveConfig } from '../../../../src/config.ts';
import type { AddressHints, Net } from '../../../../src/io/net.ts';
import { Server } from '../../../../src/server.ts';
import { SimDisk } from '../../../sim/disk.ts';
import { SimNet } from '../../../sim/net.ts';
import { SimProcess } from '../../../sim/process.ts';
import { EventKind, SimScheduler } from '../../../sim/scheduler.ts';

const DOMAIN = '.prod.svc';
const SERVICE = 'discovery';
const MIB = 1024 * 1024;

export interface Pod {
  /** Like `a-1`: broker group and replica id. */
  readonly name: string;
  readonly ip: string;
  readonly process: SimProcess;
  readonly server: Server;
  /** The broker's network, with its hints. */
  readonly net: Net;
}

/**
 * Simulated brokers that get another IP address at each start, a name server that only the test updates, and a load
 * balancer.
 */
export class PodNetwork {
  /** By short name. */
  readonly dns = new Map<string, string>();
  readonly pods: Pod[] = [];
  readonly #scheduler: SimScheduler;
  readonly #net: SimNet;
  #nextId = 1;

  constructor(seed: number) {
    this.#scheduler = new SimScheduler(seed, null);
    this.#net = new SimNet(this.#scheduler);
  }

  start(
    name: string,
    given: { readonly ip?: string; readonly disk?: SimDisk; readonly flags?: Record<string, string> } = {},
  ): Pod {
    const id = this.#nextId++;
    const { ip = `10.0.0.${id}`, disk = new SimDisk(name, this.#scheduler), flags } = given;
    const [brokerName, replicaId] = name.split('-');
    const config = resolveConfig({
      flags: {
        brokerName,
        replicaId,
        replicas: [1, 2, 3].map((each) => `${each}@${brokerName}-${each}:7460`).join(','),
        seeds: 'a-1:7460',
        host: '::',
        advertisedHost: name + DOMAIN,
        advertisedIp: ip,
        discoveryAddress: `${SERVICE}:7460`,
        peerSecret: 'the secret of these brokers',
        dataDir: '/data',
        segmentBytes: 16 * MIB,
        hotTailBytes: 16 * MIB,
        ...flags,
      },
    });
    const process = new SimProcess(id, ip, this.#scheduler, this.#net, disk, (_process, error) =>
      this.#scheduler.fail(error),
    );
    const io = process.start(() => void server.start());
    let net = io.net;
    const withHints = (hints: AddressHints): Net => {
      net = this.#resolving(io.net, hints);
      return net;
    };
    const server = new Server(config, { ...io, net: Object.assign(this.#resolving(io.net), { withHints }) });
    const pod = { name, ip, process, server, net };
    this.pods.push(pod);
    return pod;
  }

  /** Its address is silent afterwards. */
  delete(pod: Pod): void {
    pod.process.kill('power');
    this.pods.splice(this.pods.indexOf(pod), 1);
  }

  /** @returns whether `isDone` came true within this simulated time */
  async run(forMs: number, isDone: () => boolean = () => false): Promise<boolean> {
    for (let ms = 0; ms < forMs && !isDone(); ms += 250) {
      const untilUs = this.#scheduler.nowUs + 250_000;
      this.#scheduler.schedule(null, 250_000, EventKind.world, () => undefined);
      await this.#scheduler.run(untilUs);
    }
    return isDone();
  }

  #resolving(net: Net, hints?: AddressHints): Net {
    const resolve = (host: string): string[] => [this.dns.get(host.replace(DOMAIN, '')) ?? []].flat();
    // Like Node, a dial takes the first address that accepts it.
    const target = (host: string, port: number): string =>
      (hints?.addressesOf(host, port, resolve(host)) ?? resolve(host)).find((ip) => this.#net.machineUp(ip)) ??
      'nowhere';
    return {
      listenStream: (...given) => net.listenStream(...given),
      listenFrames: (...given) => net.listenFrames(...given),
      dialStream: (host, port, handlers) => net.dialStream(target(host, port), port, handlers),
      dialFrames: (url, ...rest) => {
        const { hostname, port } = new URL(url);
        return net.dialFrames(`ws://${target(hostname, Number(port))}:${port}`, ...rest);
      },
      listenDatagrams: async (...given) => {
        const socket = await net.listenDatagrams(...given);
        // The load balancer binds a socket to one pod, which may be the sender.
        const bound = this.#scheduler.prng.pick(this.pods).ip;
        return {
          ...socket,
          send: (bytes, host, port) => socket.send(bytes, host === SERVICE ? bound : (resolve(host)[0] ?? host), port),
        };
      },
    };
  }
}
