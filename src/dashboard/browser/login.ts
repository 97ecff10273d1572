import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { logIn, type RequestError, storeToken } from './connection.ts';
import { Failed } from './dialog.ts';
import { lastSession, sessionChanged } from './session.ts';

/** Asks for what the broker needs to show the cluster. */
export function LoginForm({ kind }: { readonly kind: 'password' | 'token' }): JSX.Element {
  const [user, setUser] = useState('');
  const [secret, setSecret] = useState('');
  const [isRunning, setIsRunning] = useState(false);
  const [error, setError] = useState<RequestError | null>(null);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    setIsRunning(true);
    setError(null);
    try {
      if (kind === 'token') storeToken(secret.trim());
      else await logIn(user.trim(), secret);
      sessionChanged();
    } catch (failure) {
      setError(failure as RequestError);
    }
    setIsRunning(false);
  };
  const isToken = kind === 'token';
  return h(
    'form',
    { class: 'panel login', onSubmit: (event: Event) => void submit(event) },
    h('h1', null, isToken ? 'Enter the token' : 'Log in'),
    h(Interruption, null),
    h(
      'p',
      { class: 'secondary' },
      isToken
        ? 'This broker shows its data only with the token from the file in its setting adminTokenFile.'
        : 'Use the name and password of a user of this cluster. You can do here what the permissions of the user allow.',
    ),
    isToken
      ? null
      : h(
          'label',
          { class: 'field' },
          'User',
          h('input', {
            name: 'user',
            value: user,
            autocomplete: 'username',
            spellcheck: false,
            required: true,
            onInput: into(setUser),
          }),
        ),
    h(
      'label',
      { class: 'field' },
      isToken ? 'Token' : 'Password',
      h('input', {
        name: 'password',
        type: 'password',
        value: secret,
        autocomplete: isToken ? 'off' : 'current-password',
        required: true,
        onInput: into(setSecret),
      }),
    ),
    h(Failed, { error }),
    h('button', { type: 'submit', class: 'main', disabled: isRunning }, submitLabel(isRunning, isToken)),
  );
}

/** A bulk runs in steps that the page asks for, so it stops with the session. */
function Interruption(): JSX.Element | null {
  const { hasEnded, hadDialog } = lastSession;
  if (!hasEnded && !hadDialog) return null;
  const rest = hadDialog ? ' If the open dialog had begun its action, a part may be left to do. Check the list.' : '';
  return h('div', { class: 'strip', role: 'status' }, `Your session has ended.${rest}`);
}

function submitLabel(isRunning: boolean, isToken: boolean): string {
  if (isRunning) return 'Checking …';
  return isToken ? 'Continue' : 'Log in';
}

function into(set: (value: string) => void): (event: Event) => void {
  return (event) => set((event.currentTarget as HTMLInputElement).value);
}
