/** Entry `ledgermq/server` of the package: starts a replica from a program. */
import './base/node-version.ts';

export { ConfigError } from './config.ts';
export { type BrokerSettings, type RunningBroker, startBroker } from './server/process/start-broker.ts';
export { Server } from './server/replica-server.ts';
export type { ServerEvents, ServerOptions } from './server/server-options.ts';
export { Retired } from './server/start/standby.ts';
export { type ProcessOptions, startServer } from './server/start-server.ts';
