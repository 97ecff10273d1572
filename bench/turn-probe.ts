/**
 * Measures a process from within: load it with `--import`, and name a directory in PROBE_DIR. A connection to the
 * socket PROBE_DIR/PID is one period. Its first bytes say what to measure, and the answer to its end is a `Period`.
 */
import { createServer } from 'node:net';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';

/** turns: also the longest turn of the event loop. That takes a timer of 1 ms, which is a load itself. */
export type Measure = 'load' | 'turns';

export interface Period {
  /** CPU time of all threads, in percent of a core. */
  readonly cpuPercent: number;
  /** Longest time between two runs of the timer. It includes the time in which other processes had the core. */
  readonly longestMs: number;
  /** Most CPU time of the main thread between two runs of the timer. */
  readonly longestCpuMs: number;
}

const msOf = ({ user, system }: NodeJS.CpuUsage): number => (user + system) / 1_000;

function begin(measure: Measure): () => Period {
  const [beganMs, beganCpuMs] = [performance.now(), msOf(process.cpuUsage())];
  let [lastMs, lastCpuMs, longestMs, longestCpuMs] = [beganMs, msOf(process.threadCpuUsage()), 0, 0];
  const tick = (): void => {
    const [nowMs, cpuMs] = [performance.now(), msOf(process.threadCpuUsage())];
    longestMs = Math.max(longestMs, nowMs - lastMs);
    longestCpuMs = Math.max(longestCpuMs, cpuMs - lastCpuMs);
    [lastMs, lastCpuMs] = [nowMs, cpuMs];
  };
  const timer = measure === 'turns' ? setInterval(tick, 1) : undefined;
  return () => {
    clearInterval(timer);
    return {
      cpuPercent: (100 * (msOf(process.cpuUsage()) - beganCpuMs)) / (performance.now() - beganMs),
      longestMs,
      longestCpuMs,
    };
  };
}

if (isMainThread) {
  createServer({ allowHalfOpen: true }, (socket) => {
    socket.once('data', (bytes) => {
      const end = begin(String(bytes) as Measure);
      socket.once('end', () => socket.end(JSON.stringify(end())));
    });
  })
    .listen(join(process.env['PROBE_DIR'] ?? '.', String(process.pid)))
    .unref();
}
