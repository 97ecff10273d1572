/** The answer to an HTTP request. */
export interface HttpAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  /** Parts are made as fast as the client reads them. */
  readonly body: Uint8Array | AsyncIterable<Uint8Array>;
}

/** The body of a request is read only when its handler asks for it, and so after the login. */
export interface WithBody {
  /** @returns null if the body has more than `maxBytes`, or did not come */
  body(maxBytes: number): Promise<Uint8Array | null>;
}

/**
 * Its signal is aborted when the request must be answered at once. Reading the signal creates it, which costs
 * microseconds.
 */
export type Wait = Pick<AbortController, 'signal'>;

/** `id` is the number of the request, and `Head` is a request without its body. */
export type ToThread<Head> =
  | { readonly kind: 'request'; readonly id: number; readonly head: Head }
  | { readonly kind: 'body'; readonly id: number; readonly bytes: Uint8Array | null }
  /** The client has taken the last part. */
  | { readonly kind: 'next'; readonly id: number }
  /** The client does not want further parts. */
  | { readonly kind: 'stop'; readonly id: number }
  /** The request must not wait any longer: its client has left. */
  | { readonly kind: 'hurry'; readonly id: number }
  /** The broker is stopping, so no request may wait from now on. */
  | { readonly kind: 'drain' };

export type FromThread<Notice> =
  | { readonly kind: 'wantsBody'; readonly id: number; readonly maxBytes: number }
  | ({ readonly kind: 'response'; readonly id: number; readonly bytes: Uint8Array | null } & Pick<
      HttpAnswer,
      'status' | 'headers'
    >)
  /** A part of a response whose `bytes` were null. null: that was all. */
  | { readonly kind: 'part'; readonly id: number; readonly bytes: Uint8Array | null }
  /** The rest of the response cannot be made. */
  | { readonly kind: 'broken'; readonly id: number }
  /** Something for the broker's log. */
  | { readonly kind: 'notice'; readonly notice: Notice };
