import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Query } from '../address.ts';
import { download } from '../connection.ts';

interface DownloadProps {
  readonly label: string;
  readonly path: 'body' | 'export';
  readonly query: Query;
  readonly fileName: string;
}

/** Saves a file, and says in its own text when that fails. */
export function DownloadButton({ label, path, query, fileName }: DownloadProps): JSX.Element {
  const [state, setState] = useState<'ready' | 'running' | string>('ready');
  const start = async (): Promise<void> => {
    setState('running');
    try {
      await download(path, query, fileName);
      setState('ready');
    } catch (error) {
      setState(`Failed: ${(error as Error).message}`);
    }
  };
  return h(
    'span',
    null,
    h('button', { type: 'button', disabled: state === 'running', onClick: () => void start() }, label),
    state === 'ready' || state === 'running' ? null : h('span', { class: 'bad', role: 'alert' }, ' ', state),
  );
}
