import { setFlagsFromString } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

/**
 * Call it before a gateway's thread starts. A replica runs with a young generation of 2 MiB. A gateway makes objects
 * for each message, and they live until it is acknowledged: in so small a space each would be copied twice. A flag
 * overrides a worker's `resourceLimits`, and applies to all threads that start later.
 */
export function enlargeYoungGeneration(): void {
  // A broker that is itself a thread runs in an application, whose flags are not ours to change.
  if (isMainThread) setFlagsFromString('--max-semi-space-size=16');
}
