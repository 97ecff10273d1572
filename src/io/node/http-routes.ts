import type { IncomingMessage, ServerResponse } from 'node:http';

/**
 * Takes requests to the client port that ask for no WebSocket.
 * @returns false if the request is not for one of its routes
 */
export type HttpRoutes = (request: IncomingMessage, response: ServerResponse) => boolean;

/** Time in which a request must have arrived with its whole body. */
export const UPLOAD_MS = 30_000;
/**
 * Longer than load balancers keep an idle connection, so that they never use one that is being closed. Google's keeps
 * it for 600 s.
 */
export const IDLE_CONNECTION_MS = 620_000;
