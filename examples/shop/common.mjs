import { LedgerClient } from 'ledgermq';

export const client = new LedgerClient({ endpoints: process.env.LEDGERMQ_ENDPOINT ?? 'ws://127.0.0.1:7460' });

export function onShutdown(stop) {
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, stop);
}
