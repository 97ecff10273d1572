import { type ComponentChildren, h, type JSX } from 'preact';
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ActionName, Actions } from '../api/actions.ts';
import type { Failure } from '../api/common.ts';
import { postAction, RequestError } from './connection.ts';
import { Command, Name } from './elements.ts';

interface DialogProps {
  readonly title: ComponentChildren;
  readonly onClose: () => void;
  readonly children?: ComponentChildren;
  /** The buttons beside Cancel. */
  readonly buttons?: ComponentChildren;
  readonly cancel?: string;
}

/**
 * A dialog with the focus on Cancel, so that a stray Enter changes nothing. Enter in a field of one line submits it, and
 * Escape closes it.
 */
export function Dialog({ title, onClose, children, buttons, cancel = 'Cancel' }: DialogProps): JSX.Element {
  const place = useRef<HTMLDialogElement>(null);
  const first = useRef<HTMLButtonElement>(null);
  const id = useId();
  // useEffect would run after the next paint, and keys pressed before then would miss the dialog or its opener.
  useLayoutEffect(() => {
    const before = document.activeElement;
    const dialog = place.current;
    dialog?.showModal();
    first.current?.focus();
    return () => {
      // Nothing outside an open dialog can take the focus.
      dialog?.close();
      if (before instanceof HTMLElement) before.focus();
    };
  }, []);
  return h(
    'dialog',
    {
      ref: place,
      'aria-labelledby': id,
      onClose: () => place.current?.isConnected && onClose(),
      onKeyDown: submitOnEnter,
    },
    h(
      'div',
      { class: 'inside' },
      h('h1', { id }, title),
      children,
      h('div', { class: 'buttons' }, h('button', { ref: first, type: 'button', onClick: onClose }, cancel), buttons),
    ),
  );
}

/** Presses the last button, unless it is disabled. */
function submitOnEnter(event: KeyboardEvent): void {
  const { key, target, currentTarget, isComposing, repeat } = event;
  if (key !== 'Enter' || isComposing || !(target instanceof HTMLInputElement)) return;

  // A dialog may be inside a form of the page.
  event.preventDefault();
  const dialog = currentTarget as HTMLDialogElement;
  // A key that is held down must not confirm a count that appears later.
  if (!repeat) dialog.querySelector<HTMLButtonElement>('.buttons > button:last-child:not(:first-child)')?.click();
}

/** Shows the command for an action that this viewer may not use here. */
export function CommandDialog({
  title,
  text,
  onClose,
}: {
  readonly title: string;
  readonly text: string;
  readonly onClose: () => void;
}): JSX.Element {
  return h(
    Dialog,
    { title, onClose, cancel: 'Close' },
    h('p', null, 'Without a login, this page changes nothing. Run the command in a terminal instead:'),
    h(Command, { text }),
  );
}

export function Failed({ error }: { readonly error: Pick<Failure, 'code' | 'message'> | null }): JSX.Element | null {
  return error === null
    ? null
    : h(
        'div',
        { class: 'strip bad', role: 'alert' },
        h('strong', null, error.code),
        h('span', null, h(Name, { text: error.message })),
      );
}

/**
 * The state of one action: it runs at most once at a time, and its failure is shown in the dialog. If the same request
 * is made again after a failure, it has the same id, and so acts once even if only its answer was lost.
 */
export interface Running {
  readonly isRunning: boolean;
  readonly error: RequestError | null;
  readonly run: <A extends ActionName>(
    name: A,
    request: Actions[A]['request'],
    done: (answer: Actions[A]['answer']) => void,
  ) => void;
}

export function useAction(): Running {
  const [isRunning, setIsRunning] = useState(false);
  const [error, setError] = useState<RequestError | null>(null);
  const unanswered = useRef(new Map<string, string>());
  const run: Running['run'] = (name, request, done) => {
    const key = JSON.stringify([name, request]);
    const requestId = unanswered.current.get(key) ?? newRequestId();
    unanswered.current.set(key, requestId);
    const answered: typeof done = (answer) => {
      unanswered.current.delete(key);
      done(answer);
    };

    setIsRunning(true);
    setError(null);
    postAction(name, { ...request, requestId })
      .then(answered, (failure: unknown) => setError(errorOf(failure)))
      .finally(() => setIsRunning(false));
  };
  return { isRunning, error, run };
}

/** Pages without TLS have no crypto.randomUUID(). */
const newRequestId = (): string => crypto.getRandomValues(new Uint32Array(4)).join('-');

/** The newest answer to a preview. It is asked again when the request changes. */
export interface Preview<T> {
  readonly answer: T | null;
  readonly error: RequestError | null;
  readonly retry: () => void;
}

/** @param request null = the user has not chosen everything yet */
export function usePreview<A extends ActionName>(
  name: A,
  request: Actions[A]['request'] | null,
): Preview<Actions[A]['answer']> {
  const key = JSON.stringify(request);
  const [state, setState] = useState<{ key: string; answer: Actions[A]['answer'] | null; error: RequestError | null }>({
    key,
    answer: null,
    error: null,
  });
  const [tries, setTries] = useState(0);
  useEffect(() => {
    if (request === null) return;
    let isCurrent = true;
    setState({ key, answer: null, error: null });
    postAction(name, request).then(
      (answer) => isCurrent && setState({ key, answer, error: null }),
      (failure: unknown) => isCurrent && setState({ key, answer: null, error: errorOf(failure) }),
    );
    return () => {
      isCurrent = false;
    };
  }, [key, tries]);
  // Until the effect has run, the state belongs to the earlier request.
  const { answer, error } = state.key === key ? state : { answer: null, error: null };
  return { answer, error, retry: () => setTries((count) => count + 1) };
}

function errorOf(failure: unknown): RequestError {
  return failure instanceof RequestError ? failure : new RequestError({ code: 'BAD_ANSWER', message: String(failure) });
}
