/** What the dialogs of jobs and dead letters share. */
import { type ComponentChildren, h, type JSX } from 'preact';
import { Name } from '../elements.ts';
import type { Notice } from '../view.ts';

export interface ListDialogProps {
  readonly group: string;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
  readonly onClose: () => void;
}

export function finish({ notify, refresh, onClose }: ListDialogProps, notice: Notice): void {
  notify(notice);
  refresh();
  onClose();
}

/** @param set null: it cannot be changed any more */
export function check(label: string, checked: boolean, set: ((checked: boolean) => void) | null): JSX.Element {
  return h(
    'label',
    { class: 'check' },
    h('input', { type: 'checkbox', checked, disabled: set === null, onChange: () => set?.(!checked) }),
    label,
  );
}

export type Fact = readonly [title: string, text: string | null | undefined];

/** Leaves out the facts without a text. */
export function facts(...rows: readonly Fact[]): ComponentChildren {
  const known = rows.flatMap(([title, text]) => (text ? [h('dt', null, title), h('dd', null, h(Name, { text }))] : []));
  return known.length > 0 && h('dl', { class: 'facts' }, known);
}
