/** npm forwards Ctrl-C, so the signal arrives twice. A second one within this time is the same key press. */
const SAME_PRESS_MS = 1000;

/**
 * Calls `stop` at the first SIGINT or SIGTERM, and `force` at a SIGINT more than one second later (the user does not
 * want to wait).
 * @returns a function that removes the handlers
 */
export function onStopSignal(stop: (signal: NodeJS.Signals) => void, force: () => void): () => void {
  let firstMs: number | null = null;
  const handler = (signal: NodeJS.Signals): void => {
    const nowMs = performance.now();
    if (firstMs === null) {
      firstMs = nowMs;
      stop(signal);
    } else if (signal === 'SIGINT' && nowMs - firstMs > SAME_PRESS_MS) force();
  };
  process.on('SIGINT', handler);
  process.on('SIGTERM', handler);
  return () => {
    process.removeListener('SIGINT', handler);
    process.removeListener('SIGTERM', handler);
  };
}

/** Resolves with the first stop signal; a later SIGINT ends the process at once with `forcedExit`. */
export function stopSignal(forcedExit: number): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    onStopSignal(resolve, () => process.exit(forcedExit));
  });
}

/** Runs work that must clean up at a stop signal; a later SIGINT ends the process at once with `forcedExit`. */
export function interruptible<T>(forcedExit: number, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const remove = onStopSignal(
    () => controller.abort(),
    () => process.exit(forcedExit),
  );
  return work(controller.signal).finally(remove);
}
