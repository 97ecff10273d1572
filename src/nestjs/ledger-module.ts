/**
 * Consumers must start after the bootstrap hooks of all providers, and finish before the first provider is destroyed.
 * The client must stay open until the last shutdown hook. Nest has no hooks for these moments, but it calls the modules
 * in the order of their distance from the root. So a module is placed at each end of that order. Nest 10 shuts down in
 * the order of the start, later versions in reverse: each step of the shutdown is therefore done by whichever of the
 * two is called first, or last.
 */

import {
  type DynamicModule,
  type FactoryProvider,
  Inject,
  Logger,
  type ModuleMetadata,
  type Provider,
  type Type,
} from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import type { JobQueueOptions } from '../client/jobs/job-options.ts';
import { LedgerClient } from '../client/ledger-client.ts';
import { asGiven, callable, flag, refused } from '../client/options/field.ts';
import { Shape } from '../client/options/shape.ts';
import type { ClientOptions } from '../client/options.ts';
import type { KeepResult } from '../client/results/result-options.ts';
import { LedgerError } from '../protocol/errors.ts';
import { decoratedMethods } from './discovery.ts';
import { jobsProvider, jobsToken, type QueueName } from './job-queues.ts';
import { Workers } from './workers.ts';

/** Options of LedgerModule.forRoot(). */
export interface LedgerModuleOptions extends ClientOptions {
  /** false: this process only sends. It runs no decorated method and sets no schedule. Default true. */
  readonly workers?: boolean;
}

/** Options of LedgerModule.forRootAsync(). */
export interface LedgerModuleAsyncOptions {
  /** Modules that export the providers of `inject`. */
  readonly imports?: ModuleMetadata['imports'];
  /** Providers that are passed to `useFactory`. */
  readonly inject?: FactoryProvider['inject'];
  /** Returns the options of forRoot(). */
  readonly useFactory: FactoryProvider<LedgerModuleOptions>['useFactory'];
}

const ASYNC_OPTIONS = new Shape<LedgerModuleAsyncOptions>(
  'options of forRootAsync()',
  { imports: asGiven('a list of modules'), inject: asGiven('a list of providers'), useFactory: callable() },
  {
    required: ['useFactory'],
    known: {
      useClass: 'useFactory',
      useExisting: 'useFactory with inject',
      isGlobal: 'none: the module is always global',
    },
  },
);
const CLIENT_OPTIONS = Symbol('options of LedgerClient');

/** Starts and stops the consumers and the client of one application. */
class Lifecycle {
  readonly #client: LedgerClient;
  readonly #modules: ModulesContainer;
  readonly #workers: Workers;
  readonly #options: LedgerModuleOptions;
  #shutdownHooks = 0;

  /** Nest sorts the modules after it has created all providers. */
  constructor(client: LedgerClient, modules: ModulesContainer, options: LedgerModuleOptions) {
    this.#options = options;
    this.#client = client;
    this.#modules = modules;
    this.#workers = new Workers(client);
    for (const module of modules.values()) {
      if (module.metatype === LedgerLastModule) module.distance = -1;
      if (module.metatype !== LedgerFirstModule) continue;

      module.distance = Number.POSITIVE_INFINITY;
      // Nest 12.9 puts global modules first, by this number.
      module.hooksPriority = Number.POSITIVE_INFINITY;
    }
  }

  async start(): Promise<void> {
    try {
      if (flag.read(this.#options.workers ?? true, 'workers'))
        await this.#workers.start(decoratedMethods(this.#modules));
    } catch (error) {
      // The program may have no application to close, and the connections would keep its process alive.
      await this.#client.close();
      throw error;
    }
  }

  stopConsumers(): Promise<void> {
    return this.#workers.stop();
  }

  async shutdownHookCalled(): Promise<void> {
    if (++this.#shutdownHooks >= 2) await this.#client.close();
  }
}

class EdgeModule {
  protected readonly lifecycle: Lifecycle;

  constructor(lifecycle: Lifecycle) {
    this.lifecycle = lifecycle;
  }

  onModuleDestroy(): Promise<void> {
    return this.lifecycle.stopConsumers();
  }

  onApplicationShutdown(): Promise<void> {
    return this.lifecycle.shutdownHookCalled();
  }
}

/** The first module to start. */
class LedgerFirstModule extends EdgeModule {}

/** The last module to start. */
class LedgerLastModule extends EdgeModule {
  onApplicationBootstrap(): Promise<void> {
    return this.lifecycle.start();
  }
}

// As a function, because Node runs this source without a compiler, and has no decorators.
for (const module of [LedgerFirstModule, LedgerLastModule]) Inject(Lifecycle)(module, undefined, 0);

/**
 * Import it once, in the root module. It makes LedgerClient injectable everywhere, and runs the methods that have
 * `@OnJob()`, `@OnMessage()` or `@OnSchedule()`. Call `app.enableShutdownHooks()`, so that handlers can finish after
 * SIGTERM.
 */
// biome-ignore lint/complexity/noStaticOnlyClass: Nest's modules are classes
export class LedgerModule {
  /**
   * @param options those of `new LedgerClient()`, and `workers`. The client's warnings go to Nest's logger by default
   */
  static forRoot(options: LedgerModuleOptions = {}): DynamicModule {
    return LedgerModule.forRootAsync({ useFactory: () => options });
  }

  /** Like forRoot(), with options that come from other providers. @throws LedgerError BAD_REQUEST */
  static forRootAsync(options: LedgerModuleAsyncOptions): DynamicModule {
    const { imports = [], inject = [], useFactory } = ASYNC_OPTIONS.read(options);
    const providers: Provider[] = [
      { provide: CLIENT_OPTIONS, useFactory, inject },
      { provide: LedgerClient, useFactory: newClient, inject: [CLIENT_OPTIONS, ModulesContainer] },
      {
        provide: Lifecycle,
        useFactory: (client: LedgerClient, modules: ModulesContainer, given: LedgerModuleOptions) =>
          new Lifecycle(client, modules, given),
        inject: [LedgerClient, ModulesContainer, CLIENT_OPTIONS],
      },
    ];
    const edges = [LedgerFirstModule, LedgerLastModule].map((module: Type): DynamicModule => ({ module }));
    return {
      module: LedgerModule,
      global: true,
      imports: [...imports, ...edges],
      providers,
      exports: [LedgerClient, Lifecycle],
    };
  }

  /**
   * Import it where `@InjectJobs(topic)` is used.
   * @param options those of client.jobs()
   * @throws LedgerError BAD_REQUEST
   */
  static forJobs(topic: QueueName, options: JobQueueOptions<KeepResult> = {}): DynamicModule {
    // A class for each call: Nest 10 merges dynamic modules of one class that differ only in what their factories
    // enclose.
    class LedgerJobsModule {}
    return { module: LedgerJobsModule, providers: [jobsProvider(topic, options)], exports: [jobsToken(topic)] };
  }
}

function newClient(options: LedgerModuleOptions, modules: ModulesContainer): LedgerClient {
  if ([...modules.values()].filter(({ metatype }) => metatype === LedgerModule).length > 1)
    throw new LedgerError(
      'BAD_REQUEST',
      'LedgerModule is imported twice: it is global, so import it only in the root module',
    );
  if (typeof options !== 'object' || options === null)
    throw refused('the result of useFactory', 'the options of a LedgerClient', options);
  const { workers: _workers, ...ofClient } = options;
  return new LedgerClient({ ...ofClient, logger: options.logger ?? new Logger('LedgerMQ') });
}
