import type { Command } from 'commander';
import { brokersOf } from '../connection/brokers.ts';
import { type Context, Exit, usageError } from '../context.ts';
import { type ClientFlags, integer, withClientFlags } from '../input/options.ts';
import { DASHBOARD_PORT } from '../local/local-ports.ts';
import { write, writeJson } from '../output/output.ts';

interface DashboardFlags extends ClientFlags {
  readonly port?: number;
}

export function register(program: Command, context: Context): void {
  const description = [
    'Shows a cluster in the browser until Ctrl-C: why messages are not processed, and how to mend it.',
    'Only this machine can open the page, with the token in the printed address. Keep that address secret: it allows changes to the cluster.',
  ];
  withClientFlags(
    program.command('dashboard').description(description.join('\n')),
    'print one line of JSON with the address',
  )
    .option(
      '--port <port>',
      `port on 127.0.0.1 (default: ${DASHBOARD_PORT}, or a free one if that is in use)`,
      integer(0, 65_535),
    )
    .action((flags: DashboardFlags) => dashboard(context, flags));
}

async function dashboard(context: Context, flags: DashboardFlags): Promise<void> {
  const { openDashboard } = await import('./open-dashboard.ts');
  const { stopSignal } = await import('../process/signals.ts');
  const brokers = brokersOf(context, flags);
  context.outlivesReader = true;
  const opened = await openDashboard(brokers, flags.port).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EADDRINUSE')
      throw usageError(`--port: ${flags.port} is in use; choose another port, or 0 for a free one`);
    throw error;
  });
  if (flags.json) writeJson(context, { url: opened.url });
  else write(context, `Open ${opened.url}\nIt shows the cluster at ${brokers.endpoints.join(', ')}. Ctrl-C ends it.\n`);
  await stopSignal(Exit.failed);
  await opened.close();
}
