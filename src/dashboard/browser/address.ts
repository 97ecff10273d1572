/** A page and its settings, as the part of the address behind `#` holds them: `#/groups/billing?sort=lag`. */
export interface PageAddress {
  /** The page, then names: `groups`, `billing`. */
  readonly path: readonly string[];
  /** Filters and sorting. */
  readonly query: Readonly<Record<string, string>>;
}

export type Query = Readonly<Record<string, string | number | null | undefined>>;

export function parsePlace(hash: string): PageAddress {
  const [path = '', query = ''] = split(hash.replace(/^#?\/?/, ''));
  return {
    path: path
      .split('/')
      .filter((part) => part !== '')
      .map(decode),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

/** The address of a page. Empty settings are left out. */
export function addressOf(path: readonly string[], query: Query = {}): string {
  const settings = new URLSearchParams(given(query)).toString();
  return `#/${path.map(encodeURIComponent).join('/')}${settings === '' ? '' : `?${settings}`}`;
}

/** The settings that are not empty. */
export function given(query: Query): [string, string][] {
  return Object.entries(query).flatMap(([name, value]) =>
    value === null || value === undefined || value === '' ? [] : [[name, String(value)] as [string, string]],
  );
}

function split(text: string): [string, string] {
  const at = text.indexOf('?');
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}

/** A typed address may contain a % that does not encode a character. */
function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
