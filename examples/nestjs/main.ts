/**
 * A NestJS application: a shop takes orders, and a billing service works them off. Run it in your project
 * (docs/guide/integrations.md), as often as you like: the instances share the orders. On SIGTERM, each finishes its
 * current order before its database closes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module, type OnModuleDestroy, type OnModuleInit } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
// biome-ignore lint/style/useImportType: Nest finds the provider by the class, so it must be imported as a value
import { type DataOf, defineTopic, type JobQueue, LedgerClient, type PoppedMessage } from 'ledgermq';
import { InjectJobs, LedgerModule, OnJob, OnSchedule } from 'ledgermq/nestjs';
import { z } from 'zod';

const sales = defineTopic('sales', z.object({ id: z.string(), total: z.number() }));
type Sale = DataOf<typeof sales>;

@Injectable()
class Database implements OnModuleDestroy {
  private isOpen = true;

  async insert(row: string): Promise<void> {
    await sleep(200);
    if (!this.isOpen) throw new Error('the database is closed');
    console.log(`billed ${row}`);
  }

  onModuleDestroy(): void {
    this.isOpen = false;
    console.log('database closed');
  }
}

@Injectable()
class Shop implements OnModuleInit {
  constructor(
    private readonly client: LedgerClient,
    @InjectJobs(sales) private readonly queue: JobQueue<Sale>,
  ) {}

  // Consumers start after this hook, so they find their topics.
  async onModuleInit(): Promise<void> {
    await this.queue.create({ queues: 1 });
    await this.client.admin().createTopic('reports', { queues: 1 });
  }

  async sell(id: string, total: number): Promise<void> {
    await this.queue.add({ id, total });
  }
}

@Injectable()
class Billing {
  constructor(private readonly database: Database) {}

  @OnJob(sales, { concurrency: 1 })
  async bill({ data }: PoppedMessage<Sale>): Promise<void> {
    console.log(`billing ${data.id}`);
    await this.database.insert(data.id);
  }

  // One of the instances runs it. To see it now: ledgermq schedule run yearly
  @OnSchedule('yearly', { cron: '0 5 1 1 *', topic: 'reports', group: 'reporter', consumeFromWhere: 'first' })
  report(): void {
    console.log('reported');
  }
}

@Module({
  imports: [
    LedgerModule.forRoot({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' }),
    LedgerModule.forJobs(sales),
  ],
  providers: [Database, Shop, Billing],
})
class AppModule {}

async function main(): Promise<void> {
  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['warn', 'error'] });
  app.enableShutdownHooks();
  console.log('started');
  for (const id of process.argv.slice(2)) await app.get(Shop).sell(id, 5);
}

void main();
