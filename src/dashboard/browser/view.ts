import { type ComponentChildren, createContext, h, type JSX } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type { ActionName } from '../api/actions.ts';
import type { PageBase } from '../api/common.ts';
import type { PageName, Pages } from '../api/pages.ts';
import type { PageAddress } from './address.ts';
import { CommandDialog } from './dialog.ts';

/** The outcome of an action, shown above the page until it is closed. */
export interface Notice {
  readonly text: string;
  readonly severity: 'good' | 'warning';
  /** The action leads to another page, and the notice goes there, too. */
  readonly isForNextPage?: boolean;
  /** Such as the way back. It stays until the notice is closed. */
  readonly next?: NextStep;
}

export interface NextStep {
  readonly label: string;
  /** @param onDone closes the dialog and the notice */
  readonly dialog: (onClose: () => void, onDone: () => void) => JSX.Element;
}

export interface ViewProps<N extends PageName> {
  readonly answer: Pages[N];
  readonly place: PageAddress;
  /** Asks for new data, such as after an action. */
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

const ShowDialog = createContext<(dialog: ActionButtonProps['dialog']) => void>(() => undefined);

/** Holds the open dialog of a page. Its button may vanish at any refresh, such as with a row that leaves its list. */
export function DialogHost({ children }: { readonly children?: ComponentChildren }): JSX.Element {
  const [dialog, setDialog] = useState<JSX.Element | null>(null);
  const show = (make: ActionButtonProps['dialog']): void => {
    // An action can end after its dialog was closed, and must not close the next one then.
    const opened: JSX.Element = make(() => setDialog((now) => (now === opened ? null : now)));
    setDialog(opened);
  };
  return h(ShowDialog.Provider, { value: show }, children, dialog);
}

interface ActionButtonProps {
  readonly label: string;
  readonly action: ActionName;
  readonly answer: PageBase;
  /** For viewers who may not use the action here. */
  readonly command: string;
  readonly dialog: (onClose: () => void) => JSX.Element;
  readonly isDanger?: boolean;
  readonly isSmall?: boolean;
  readonly isDisabled?: boolean;
  readonly children?: ComponentChildren;
}

/**
 * Opens the dialog of an action, or shows its command. The dialog keeps the data with which it was opened: a refresh
 * must not change what the user is about to confirm.
 */
export function ActionButton({
  label,
  action,
  answer,
  command,
  dialog,
  isDanger,
  isSmall,
  isDisabled,
  children,
}: ActionButtonProps): JSX.Element {
  const showDialog = useContext(ShowDialog);
  const open = (): void =>
    showDialog((close) =>
      answer.allowed.includes(action)
        ? dialog(close)
        : h(CommandDialog, { title: label.replace('…', ''), text: command, onClose: close }),
    );
  const kind = [isDanger ? 'danger' : '', isSmall ? 'small' : ''].join(' ').trim();
  return h(
    'span',
    null,
    h('button', { type: 'button', class: kind, disabled: isDisabled, onClick: open }, label, children),
  );
}
