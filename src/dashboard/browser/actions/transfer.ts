import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { ReplicaRow } from '../../api/brokers.ts';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import type { Notice } from '../view.ts';

interface TransferProps {
  readonly replica: ReplicaRow;
  readonly onClose: () => void;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

export function TransferDialog({
  replica: { brokerName, replicaId, address, behind },
  onClose,
  refresh,
  notify,
}: TransferProps): JSX.Element {
  const { isRunning, error, run } = useAction();
  const name = h(Name, { text: `${brokerName}-${replicaId}` });
  const transfer = (): void =>
    run('transferLeadership', { brokerName, replicaId }, ({ message }) => {
      notify({ text: message, severity: 'good' });
      refresh();
      onClose();
    });
  return h(
    Dialog,
    {
      title: ['Make ', name, ' the leader of ', h(Name, { text: brokerName })],
      onClose,
      buttons: h(
        'button',
        { type: 'button', class: 'danger', disabled: isRunning, onClick: transfer },
        'Transfer leadership',
      ),
    },
    h(
      'p',
      null,
      'Replica ',
      name,
      address === '' ? '' : [' at ', h(Name, { text: address })],
      behind === null ? '' : ` is ${counted(behind, 'log entry', 'log entries')} behind.`,
      ' Clients wait for a moment while it takes over; no message is lost.',
    ),
    h(Failed, { error }),
  );
}
