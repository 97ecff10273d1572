import type { ServerResponse } from 'node:http';
import type { Clock } from '../../../io/clock.ts';

/** As for an upload. */
const TIME_MS = 30_000;

/**
 * Writes a body in parts. It asks for the next one when the last has left this process, so their source can bound its
 * unsent bytes.
 */
export async function download(
  parts: AsyncIterable<Uint8Array>,
  response: ServerResponse,
  clock: Clock,
): Promise<void> {
  // A response that waits behind another one of its connection hears nothing of that connection's end.
  const { socket } = response.req;
  const closed = Promise.withResolvers<unknown>();
  const timer = clock.setTimer(TIME_MS, () => socket.destroy());
  socket.once('close', closed.resolve);

  try {
    for await (const part of parts) {
      if (socket.destroyed) break;
      await Promise.race([closed.promise, new Promise((resolve) => response.write(part, resolve))]);
    }
    response.end();
  } catch {
    // The thread has ended, which is reported there.
    socket.destroy();
  } finally {
    socket.off('close', closed.resolve);
    clock.clearTimer(timer);
  }
}
