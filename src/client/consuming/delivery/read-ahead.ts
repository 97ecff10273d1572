/**
 * Recognises readers that ask for the next message before the last one is handled: Node's streams, web streams and
 * RxJS. They call an iterator exactly as `for await` does, so only the stack tells them apart.
 */

/** Enough for a chain of generators, each of which takes two frames. */
const MAX_FRAMES = 32;
/**
 * Files of Node.js, of its streams as a package, and of RxJS. Frames of the event loop stand between a function and
 * those that await it.
 */
const LIBRARY =
  /^node:(?!internal\/(process\/task_queues|timers))|[\\/](readable-stream[\\/]lib|rxjs[\\/](dist|src))[\\/]/;
const READING_FILE =
  /^node:internal\/(streams\/from|webstreams\/readablestream)$|[\\/](streams[\\/]from|innerFrom)\.[jt]s$/;
/** Other functions of pipeline() only pass the source to a function of the program. */
const READING_FUNCTION = /^pumpTo(Node|Web)$/;

/** Call it when an iterator is created. Only the nearest library counts: a stream's callback may start a plain loop. */
export function isCallerReadingAhead(): boolean {
  const frame = callers().find((each) => LIBRARY.test(each.getFileName() ?? ''));
  if (frame === undefined) return false;

  return READING_FILE.test(frame.getFileName() ?? '') || READING_FUNCTION.test(frame.getFunctionName() ?? '');
}

/**
 * Applications shorten and format their stacks, so both settings are replaced for one error. Reflect.set does not throw
 * if Error is frozen.
 */
function callers(): readonly NodeJS.CallSite[] {
  const { stackTraceLimit, prepareStackTrace } = Error;
  Reflect.set(Error, 'stackTraceLimit', MAX_FRAMES);
  Reflect.set(Error, 'prepareStackTrace', (_error: Error, frames: NodeJS.CallSite[]) => frames);

  try {
    const frames: unknown = new Error().stack;
    return Array.isArray(frames) && typeof frames[0]?.getFileName === 'function' ? frames : [];
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace);
  }
}
