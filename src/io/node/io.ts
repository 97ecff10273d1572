import { performance } from 'node:perf_hooks';
import type { Io } from '../io.ts';
import { NodeClock } from './clock.ts';
import { descriptorLimit } from './descriptors.ts';
import type { DialTls } from './dial-tls.ts';
import { NodeDisk, type NodeDiskOptions } from './disk.ts';
import { standardOutput } from './line-output.ts';
import { NodeNet } from './net.ts';
import { NodeRandom } from './random.ts';
import { NodeScheduler } from './scheduler.ts';

export interface NodeIoOptions {
  readonly disk?: NodeDiskOptions;
  /** For connections to wss:// addresses. */
  readonly tls?: DialTls | undefined;
}

/** Creates the I/O of a real process, with the operating system's clock, files and sockets. */
export function nodeIo(options: NodeIoOptions = {}): Io {
  const scheduler = new NodeScheduler();
  return {
    clock: new NodeClock(),
    scheduler,
    random: new NodeRandom(),
    disk: new NodeDisk(options.disk, scheduler),
    net: new NodeNet({}, options.tls, scheduler),
    busyMs: () => performance.now() - performance.nodeTiming.idleTime,
    output: standardOutput(1),
    descriptorLimit: descriptorLimit(),
  };
}
