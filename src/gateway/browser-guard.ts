/** Headers of a request; names are in lower case. */
type Headers = Readonly<Record<string, string | readonly string[] | undefined>>;

/** Names that only resolve in private networks, so no page on the internet has one of them. */
const PRIVATE_NAME = /^[^.]+$|\.(localhost|local|internal|lan|home\.arpa|svc|test)$/;

/**
 * Prevents pages of other sites from reading the admin port through the browser of a user who can reach it. It rejects
 * requests made by foreign pages, and requests to a foreign name that was pointed at this machine (DNS rebinding).
 * Programs other than browsers, such as Prometheus, may use any name.
 */
export class BrowserGuard {
  readonly #names: ReadonlySet<string>;
  readonly #anyName: boolean;
  readonly #remedy: string;

  /**
   * @param names host names allowed besides addresses and private names; `*` allows all
   * @param remedy what to do about a name that is not allowed
   */
  constructor(names: readonly string[], remedy = 'use the IP address, or add the name to the setting adminHosts') {
    this.#remedy = remedy;
    this.#names = new Set(names.map((name) => name.trim().toLowerCase()).filter((name) => name !== ''));
    this.#anyName = this.#names.has('*');
  }

  /** @returns why the request is refused; null if it is allowed */
  refusal(headers: Headers): string | null {
    const host = hostOf(textOf(headers['host']));
    const origin = headers['origin'];
    const site = headers['sec-fetch-site'];
    // A link on another site may open a page here, because the other site cannot read it.
    const isOpened = headers['sec-fetch-mode'] === 'navigate' && headers['sec-fetch-dest'] === 'document';
    const isForeign =
      site === 'cross-site' ||
      site === 'same-site' ||
      (origin !== undefined && originHost(textOf(origin)) !== headers['host']);
    if (isForeign && !isOpened) return 'the request comes from a page of another site; open this page directly';
    if (!isBrowser(headers) || this.#anyName || this.#isKnown(host)) return null;
    return `the host name ${JSON.stringify(host)} is not allowed here: ${this.#remedy}`;
  }

  #isKnown(host: string): boolean {
    return isAddress(host) || PRIVATE_NAME.test(host) || this.#names.has(host);
  }
}

const textOf = (value: string | readonly string[] | undefined): string => (typeof value === 'string' ? value : '');

/** The host name without port and brackets, in lower case. */
function hostOf(header: string): string {
  const name = URL.parse(`http://${header}`)?.hostname ?? '';
  return name.replace(/^\[(.*)\]$/, '$1').replace(/\.$/, '');
}

const isAddress = (host: string): boolean => host.includes(':') || /^[\d.]+$/.test(host);

const originHost = (origin: string): string | undefined => URL.parse(origin)?.host;

/**
 * Every browser's user agent begins with Mozilla, but a page can replace it in some browsers. No page can remove the
 * language, which Prometheus does not send. Node's fetch() does, along with sec-fetch-mode alone: browsers send
 * sec-fetch-site, too, and no page can set either.
 */
function isBrowser(headers: Headers): boolean {
  const isNode = headers['sec-fetch-mode'] !== undefined && headers['sec-fetch-site'] === undefined;
  return /^Mozilla\//.test(textOf(headers['user-agent'])) || (headers['accept-language'] !== undefined && !isNode);
}
