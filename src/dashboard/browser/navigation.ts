import { useEffect, useState } from 'preact/hooks';
import { addressOf, type PageAddress, parsePlace, type Query } from './address.ts';
import { takeToken } from './connection.ts';

/** The place in the address: a new object after each link, use of the browser's buttons, `goTo` and `changeQuery`. */
export function usePlace(): PageAddress {
  const [place, setPlace] = useState(() => parsePlace(location.hash));
  useEffect(() => {
    const onChange = (): void => {
      // After a restart of the server, people open its new address in the same tab.
      takeToken();
      setPlace(parsePlace(location.hash));
    };
    addEventListener('hashchange', onChange);
    return () => removeEventListener('hashchange', onChange);
  }, []);
  return place;
}

/** Shows a page. If it is the same one again, such as after a second click on “Find”, its data is asked again. */
export function goTo(path: readonly string[], query: Query = {}): void {
  const address = addressOf(path, query);
  if (location.hash === address) dispatchEvent(new HashChangeEvent('hashchange'));
  else location.hash = address;
}

/**
 * Changes filters and sorting in the address, without an entry in the browser's history for each letter that is typed.
 */
export function changeQuery(change: Query): void {
  const { path, query } = parsePlace(location.hash);
  history.replaceState(null, '', addressOf(path, { ...query, ...change }));
  dispatchEvent(new HashChangeEvent('hashchange'));
}
