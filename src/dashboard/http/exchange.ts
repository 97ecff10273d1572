import type { HttpAnswer, WithBody } from '../../gateway/requests/messages.ts';

/**
 * A request of the page, whichever way it comes: through the port of `ledgermq dashboard`, or through the admin port of
 * a broker.
 */
export interface PageRequest extends WithBody {
  readonly method: string;
  /** Path and query. */
  readonly url: string;
  readonly authorization?: string | undefined;
  readonly cookie?: string | undefined;
  readonly contentType?: string | undefined;
  /** Host and port of the browser. Behind a trusted proxy, the port is 0. */
  readonly address: string;
  /** Whether the browser's connection has TLS. */
  readonly isEncrypted: boolean;
}

export type PageResponse = HttpAnswer;

/** Answers requests of the page. It never rejects. */
export type AnswerRequest = (request: PageRequest) => Promise<PageResponse>;
