import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** The number of these objects that survive a full garbage collection. */
export async function countSurvivors(objects: readonly WeakRef<object>[]): Promise<number> {
  // A WeakRef keeps its object until the end of the turn in which it was made.
  await setImmediate();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  return objects.filter((each) => each.deref() !== undefined).length;
}
