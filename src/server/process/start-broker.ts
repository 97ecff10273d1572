/**
 * Runs a replica inside an application. It gets a thread of its own: a handler that blocks the application's event loop
 * does not stop Raft's heartbeats, and an exception in the broker ends only that thread. Nothing here touches signals,
 * the umask or the exit of the process.
 */
import { existsSync } from 'node:fs';
import { resolve as absolutePath } from 'node:path';
import { Worker } from 'node:worker_threads';
import { ConfigError, type ConfigKey, type Configuration, type ReplicaAddress, type SETTINGS } from '../../config.ts';
import { FORMER_PROCESS_MS, lockDirectory } from '../../io/node/directory-lock.ts';
import { KEEP_OUT_OF_BUNDLES, programFile } from '../../io/node/programs.ts';
import { LOCK_NAME } from '../../log/metadata/meta.ts';
import { ownEndpoint } from '../endpoints/own-cluster.ts';
import { localConfiguration } from './configuration.ts';
import { refuseUnchosenAccess } from './exposure.ts';
import { explainStart } from './start-failure.ts';

const WORKER = programFile('broker');

type Given<S> = S extends { kind: 'number' }
  ? number | string
  : S extends { kind: 'choice'; choices: readonly (infer C)[] }
    ? C | (C extends 'on' | 'off' ? boolean : never)
    : S extends { kind: 'replicas' }
      ? string | readonly (string | ReplicaAddress)[]
      : S extends { form: 'addresses' | 'networks' }
        ? string | readonly string[]
        : string;

/** The settings of a broker, as in its JSON file. Sizes and times may have units, like `'64MiB'` and `'48h'`. */
export type BrokerSettings = { readonly [K in ConfigKey]?: Given<(typeof SETTINGS)[K]> | undefined };

/** A broker that runs in this process. `await using` stops it at the end of the block. */
export interface RunningBroker extends AsyncDisposable {
  /** Address for the option `endpoints` of a client. */
  readonly endpoint: string;
  /**
   * Resolves with the reason if the broker ends without stop(), for example after a failed write. It can then be
   * started again. Never rejects.
   */
  readonly ended: Promise<Error>;
  /** Completes pending answers, closes the ports and releases the directory. The data stays. Safe to repeat. */
  stop(): Promise<void>;
}

/** The thread ends after a failure. An error loses its class on the way, so `problems` has those of a ConfigError. */
export type FromBroker =
  | { readonly kind: 'started' }
  | { readonly kind: 'failed'; readonly error: Error; readonly problems: readonly string[] | null };

/**
 * Starts a durable broker in this process, with the settings and checks of `ledgermq broker`. A broker group of one
 * replica serves clients when this resolves. A replica of a larger group has recovered its log, and may still wait for
 * its peers.
 * @param settings take precedence over the variables LEDGERMQ_…
 * @throws ConfigError for a setting, file or directory that cannot be used; Error for a fault that may pass, such as a
 * port in use
 */
export async function startBroker(settings: BrokerSettings = {}): Promise<RunningBroker> {
  if (!existsSync(WORKER))
    throw new ConfigError([`the broker's thread needs the file ${WORKER}, which is missing: ${KEEP_OUT_OF_BUNDLES}`]);
  if (typeof settings !== 'object' || settings === null || Array.isArray(settings))
    throw new ConfigError(["startBroker() takes an object of settings, like { dataDir: './data/broker' }"]);
  const configuration = localConfiguration({ options: settings, env: process.env });
  refuseUnchosenAccess(configuration);
  if (configuration.config.standbyOf !== '')
    throw new ConfigError([
      'standbyOf: a site must be able to stop serving and start again, so run its replicas with `ledgermq broker`',
    ]);
  // The thread shares the application's working directory, which may change.
  const config = { ...configuration.config, dataDir: absolutePath(configuration.config.dataDir) };
  const lock = await lockDirectory(config.dataDir, LOCK_NAME, FORMER_PROCESS_MS).catch((error: unknown) => {
    throw explainStart(error, config);
  });
  const { promise: started, resolve: onStarted } = Promise.withResolvers<Worker>();
  // The lock outlasts the thread, and with it every write.
  const exited = runThread({ ...configuration, config }, onStarted).finally(() => lock[Symbol.dispose]());
  const worker = await Promise.race([started, exited]);
  if (!(worker instanceof Worker)) throw worker;
  const ended = new Promise<Error>((resolve) => {
    void exited.then((failure) => {
      if (failure === null) return;
      // An application that does not watch `ended` must not lose its broker in silence.
      process.emitWarning(`the broker stopped after a failure: ${failure.message}`, 'LedgerWarning');
      resolve(failure);
    });
  });
  const stop = async (): Promise<void> => {
    worker.postMessage('stop');
    await exited;
  };
  return { endpoint: ownEndpoint(config), ended, stop, [Symbol.asyncDispose]: stop };
}

/** Resolves when the thread has ended: with its failure, or with null after a stop. */
function runThread(configuration: Configuration, onStarted: (worker: Worker) => void): Promise<Error | null> {
  return new Promise((resolve) => {
    // The application's options for Node, such as --import and --input-type, are not meant for the broker.
    const worker = new Worker(WORKER, { workerData: configuration, name: 'ledgermq', execArgv: [] });
    let failure: Error | null = null;
    worker.on('message', (message: FromBroker) => {
      if (message.kind === 'started') onStarted(worker);
      // Node posts messages of its own, for example under --watch.
      else if (message.kind === 'failed')
        failure ??= message.problems === null ? message.error : new ConfigError(message.problems);
    });
    worker.on('error', (error: Error) => {
      failure ??= error;
    });
    worker.once('exit', (code) =>
      resolve(failure ?? (code === 0 ? null : new Error(`the broker's thread ended with code ${code}`))),
    );
  });
}
