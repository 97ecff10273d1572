/** Probes use the same connections as scrapers, so those must never occupy all of them. */
const MAX_SCRAPES = 8;
/** Size of all pages that are being sent: three of a broker with 10,000 busy topics. A single page may be larger. */
const MAX_PAGES_BYTES = 128 * 1024 * 1024;

type Page = readonly Uint8Array[];

/** The response to a request for the page. */
interface Scrape {
  readonly req: { readonly socket: { destroy(): void } };
  once(event: 'close', listener: () => void): void;
}

/**
 * Bounds the requests for the metrics page that are answered at a time. Beyond a bound, the oldest is ended: a client
 * that stopped reading would otherwise hold its connection and its page for ever.
 */
export class Scrapes {
  /** Oldest first. Null: the page is not built yet. */
  readonly #pages = new Map<Scrape, Page | null>();

  admit(response: Scrape): void {
    const [oldest] = this.#pages.keys();
    if (oldest !== undefined && this.#pages.size >= MAX_SCRAPES) this.#end(oldest);
    this.#pages.set(response, null);
    response.once('close', () => this.#pages.delete(response));
  }

  /** The response keeps this page in memory from here on. */
  sends(response: Scrape, page: Page): void {
    if (!this.#pages.has(response)) return;
    this.#pages.set(response, page);
    for (const [other, its] of this.#pages)
      if (its !== null && its !== page && this.#bytes() > MAX_PAGES_BYTES) this.#end(other);
  }

  #bytes(): number {
    let bytes = 0;
    for (const page of new Set(this.#pages.values())) for (const part of page ?? []) bytes += part.length;
    return bytes;
  }

  #end(response: Scrape): void {
    this.#pages.delete(response);
    response.req.socket.destroy();
  }
}
