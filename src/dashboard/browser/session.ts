/**
 * All that a page shows and remembers belongs to one session: answers, notices, open dialogs and typed text. So the page
 * is loaded anew when the session ends or another one begins, and so are the other tabs, which share its cookie.
 */

/** A proxy may serve several clusters under different paths. */
const tabs = new BroadcastChannel(`ledgermq-session ${location.pathname}`);
tabs.addEventListener('message', startAnew);

/** Only these two facts survive the reload, once. They say nothing about the cluster or the user. */
const ENDED = 'ledgermq-session-ended';
const INTERRUPTED = 'ledgermq-dialog-interrupted';

/** Why this page was loaded anew. */
export const lastSession = { hasEnded: takeMark(ENDED), hadDialog: takeMark(INTERRUPTED) } as const;

/** The user of this page's answers; null without users, and undefined before the first answer. */
let viewer: string | null | undefined;

export const loggedInUser = (): string | null => viewer ?? null;

/** After a login or a logout. */
export function sessionChanged(): void {
  tabs.postMessage(null);
  startAnew();
}

/** The server no longer admits this browser. A page without an answer has nothing to forget, and asks for the login. */
export function sessionEnded(): void {
  if (viewer === undefined) return;
  sessionStorage.setItem(ENDED, '');
  sessionChanged();
}

/** An answer for another user means that the cookie was replaced without this tab hearing of it. */
export function answeredFor(user: string | null): void {
  if (viewer !== undefined && viewer !== user) sessionChanged();
  viewer = user;
}

/** The browser shows the old page until the new one has arrived, which may take long. */
function startAnew(): void {
  if (document.querySelector('dialog[open]') !== null) sessionStorage.setItem(INTERRUPTED, '');
  document.body.replaceChildren();
  location.reload();
}

function takeMark(name: string): boolean {
  const isSet = sessionStorage.getItem(name) !== null;
  sessionStorage.removeItem(name);
  return isSet;
}
