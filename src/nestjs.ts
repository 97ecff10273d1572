/**
 * A module for NestJS. It makes LedgerClient and job queues injectable, and runs decorated methods as workers.
 *
 *     import { InjectJobs, LedgerModule, OnJob } from 'ledgermq/nestjs';
 *
 * It is no microservice transport, because Nest's transports hide the failure of an event handler, which must cause a
 * retry here.
 */
import './base/node-version.ts';

export {
  type HandlerDecorator,
  OnJob,
  type OnJobOptions,
  OnMessage,
  type OnMessageOptions,
  OnSchedule,
  type OnScheduleOptions,
} from './nestjs/decorators.ts';
export { InjectJobs, jobsToken } from './nestjs/job-queues.ts';
export { LedgerModule, type LedgerModuleAsyncOptions, type LedgerModuleOptions } from './nestjs/ledger-module.ts';
